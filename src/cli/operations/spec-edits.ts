import { boolean, choice, integer, text, type Kind } from '../../config/kinds.js';
import { declaration, isOptionName, options } from '../../config/options.js';
import { quote } from '../../domain/address.js';
import { PgcmError } from '../../domain/errors.js';
import { SHORTEST_SILENCE } from '../../domain/cluster/host-probe.js';
import { isPoolName, mistakeInPool, withPoolSetting } from '../../domain/operations/spec-pools.js';
import { SETTING_NAME } from '../../domain/operations/spec-rules.js';
import { MAX_PRIORITY, memberIn, withMember, without, type Spec } from '../../domain/operations/spec.js';
import { allowingToDiffer, type SortOrder } from '../../domain/checks/sort-order.js';
import { CLUSTER_OPTIONS, ownNameFor, settingLike } from '../../domain/operations/setting-names.js';
import { didYouMean } from '../../domain/suggest.js';
import { readRule } from '../../util/rules/parse.js';
import { twinOf, withHashedMethod } from '../rules/arrange.js';
import { formatDuration } from '../../domain/spans.js';
import type { Milliseconds } from '../../domain/time.js';

/** The changes that `pgcm config` and `pgcm member set` make to a spec. Each throws PgcmError `usage`. */

const OWN_POOL = 'write database.NAME.pool-size or role.NAME.pool-size, or the same with pool-mode';

/** More is probably a slip, such as 10m for 10s. */
const LONGEST_SILENCE: Milliseconds = 120_000;

const wrong = (why: string): PgcmError => new PgcmError('usage', why);

function read<T>(name: string, kind: Kind<T>, value: string): T {
  const reading = kind.read(value);
  if (reading.ok) return reading.value;
  throw wrong(`${name}: ${reading.why}`);
}

/**
 * Splits NAME=VALUE. As in postgresql.conf, blanks around the sign and single quotes around the value do not count. Other
 * blanks belong to the value, such as the last one of a log_line_prefix, unless the value is one plain word.
 */
export function assignment(word: string): readonly [name: string, value: string | undefined] {
  // The name of a database or a role can contain the sign.
  const ofPool = /^((?:database|role)\.[^]*\.pool-(?:size|mode) *)(?:=([^=]*))?$/.exec(word);
  const [, name = word, value] = ofPool ?? /^([^=]*)=([^]*)$/.exec(word) ?? [];
  if (value === undefined) return [name.trim(), undefined];
  const quoted = /^'((?:[^']|'')*)'$/.exec(value.trim())?.[1];
  if (quoted !== undefined) return [name.trim(), quoted.replaceAll("''", "'")];
  if (/^\s*[\w./,+-]*\s*$/.test(value) || name.trim().toLowerCase() === 'hba')
    return [name.trim(), value.trim()];
  return [name.trim(), (name.endsWith(' ') ? value.trimStart() : value).replace(/[\r\n]+$/, '')];
}

/**
 * @param member the only member that gets the setting, or ''
 * @param value undefined removes the setting
 */
export function withSetting(spec: Spec, member: string, given: string, value: string | undefined): Spec {
  const name = isPoolName(given) ? given : given.toLowerCase();
  if (member !== '' && (['hba', ...CLUSTER_OPTIONS].includes(name) || isPoolName(name))) {
    throw wrong(`${name} is always the same on all members`);
  }
  if (isPoolName(name)) {
    if (!isPoolName(given) && name.includes('.')) throw wrong(`${quote(given)}: ${OWN_POOL}`);
    const why = value === undefined ? undefined : mistakeInPool(name, value);
    if (why !== undefined) throw wrong(why);
    return withPoolSetting(spec, name, value);
  }
  // PostgreSQL would accept the first form as a setting of an extension.
  if (/^(databases?|roles?|users?)\..*\.pool[-_]\w*$|^pool-mode$/s.test(name))
    throw wrong(`${quote(given)}: ${OWN_POOL}`);
  if (name === 'sync-mode') {
    return { ...spec, syncMode: value === undefined ? value : read(name, options[name].kind, value) };
  }
  if (name === 'sync-standbys') {
    return { ...spec, syncStandbys: value === undefined ? value : read(name, options[name].kind, value) };
  }
  if (name === 'silence-timeout') {
    const silenceTimeout = value === undefined ? value : read(name, options[name].kind, value);
    if (silenceTimeout !== undefined && silenceTimeout < SHORTEST_SILENCE)
      throw wrong(`${name}: below ${SHORTEST_SILENCE}ms, healthy hosts would count as lost`);
    if (silenceTimeout !== undefined && silenceTimeout > LONGEST_SILENCE)
      throw wrong(
        `${name}: each failover would wait ${formatDuration(silenceTimeout)}. The most is ${formatDuration(LONGEST_SILENCE)}`,
      );
    return { ...spec, silenceTimeout };
  }
  if (name === 'hba') {
    if (value === undefined) throw wrong("name the rule: pgcm config unset hba='RULE'");
    return spec.hba.some(isLike(value)) ? spec : { ...spec, hba: [...spec.hba, value] };
  }
  if (!SETTING_NAME.test(name)) throw wrong(notASetting(name));
  const before = member === '' ? spec.settings : memberIn(spec, member).settings;
  // PostgreSQL never sees a name that is removed, so it cannot refuse pool_size for pool-size.
  if (value === undefined && !Object.hasOwn(before, name) && ownNameFor(name) !== undefined)
    throw wrong(notASetting(name));
  const settings = value === undefined ? without(before, [name]) : { ...before, [name]: value };
  return member === '' ? { ...spec, settings } : withMember(spec, member, { settings });
}

/** For a name that PostgreSQL does not get to judge. */
function notASetting(name: string): string {
  const meant = settingLike(name);
  if (meant !== undefined) return `there is no setting ${quote(name)}${didYouMean(meant)}`;
  if (
    !isOptionName(name) ||
    !declaration(name).commands.some((one) => one === 'supervise' || one === 'proxy')
  ) {
    return `${quote(name)} is not the name of a setting. Write NAME=VALUE, such as work_mem=8MB`;
  }
  return `${name} is an option of each host. Set it in /etc/pgcm/config.toml, and restart pgcm there`;
}

const plain = (rule: string): string => rule.split(/\s+/).join(' ');

function isLike(rule: string): (other: string) => boolean {
  const forms = [rule, withHashedMethod(rule)].map(plain);
  return (other) => forms.includes(plain(other));
}

/**
 * Also removes the refusal of IPv6 that pgcm has added for this rule.
 * @param stored has the rules that an earlier argument has removed
 */
export function withoutRule(spec: Spec, rule: string, stored = spec): Spec {
  const gone = [rule, twinOf(readRule(rule))?.text ?? rule].map(isLike);
  if (stored.hba.some(isLike(rule)))
    return { ...spec, hba: spec.hba.filter((other) => !gone.some((isGone) => isGone(other))) };
  throw wrong(`pgcm has no rule ${quote(rule, 200)}. To see its rules, run: pgcm config list`);
}

export function withAttribute(spec: Spec, member: string, name: string, value: string): Spec {
  switch (name) {
    case 'priority':
      return withMember(spec, member, { priority: read(name, integer(0, MAX_PRIORITY), value) });
    case 'zone':
      if (value.length > 64) throw wrong('zone: the name may have at most 64 characters');
      return withMember(spec, member, { zone: read(name, text({ empty: 'allowed' }), value) });
    case 'readers': {
      const word = { on: 'true', yes: 'true', off: 'false', no: 'false' }[value.toLowerCase()] ?? value;
      return withMember(spec, member, { readers: read(name, boolean(), word) });
    }
    default:
      throw wrong(`a member has a priority, a zone and readers, but no ${quote(name)}`);
  }
}

/** Allows or forbids the promotion of a member that sorts text otherwise than `order` says. */
export function withSortOrder(spec: Spec, member: string, value: string, order: SortOrder | undefined): Spec {
  if (read('sort-order', choice('any', 'same'), value) === 'same') {
    const members = spec.members.map(({ mayDifferFrom, ...own }) =>
      own.name === member || mayDifferFrom === undefined ? own : { ...own, mayDifferFrom },
    );
    return { ...spec, members };
  }
  if (order === undefined)
    throw wrong('sort-order: the primary has not stored its sort order, so no member differs from it');
  return allowingToDiffer(spec, member, order);
}
