import { isDeepStrictEqual } from 'node:util';
import { PgcmError } from '../../domain/errors.js';
import type { SpecVersion } from '../../domain/operations/operation.js';
import { describeChanges, hasRemovals } from '../../domain/operations/spec-changes.js';
import { EMPTY_SPEC, memberIn, withMember, type Spec } from '../../domain/operations/spec.js';
import { EtcdJournal } from '../../adapters/etcd/stores/operations/journal.js';
import { clusterSpec, specVersion } from '../../adapters/etcd/stores/operations/operation-records.js';
import { openedSpec } from '../../adapters/etcd/stores/operations/spec-seal.js';
import { repositoryKeys } from '../../setup/certificates/repository-keys.js';
import type { Command, CommandContext } from '../context.js';
import { withEdited } from './editor.js';
import { NOT_IN_EFFECT, propose } from './propose.js';
import { requireMembers, requireWords, unlessRefused, withCluster, type Opened } from './request.js';
import { assignment, withoutRule, withSetting } from './spec-edits.js';
import { readSpecFile, specFile, type WholeSpec } from './spec-file.js';
import { localTime } from '../../util/text/times.js';
import { tuned, type HostSize } from '../../domain/operations/sizing.js';
import { describeSize } from '../../adapters/postgres/settings/host-size.js';
import { plainUpTo } from '../text/format.js';
import { unforcedOptionsOf } from '../switchover/switchover-flags.js';
import {
  keepingStatistics,
  PRELOAD,
  STATISTICS_LIBRARY,
  TO_DO_WITHOUT,
} from '../../domain/operations/query-statistics.js';
import { isPoolName } from '../../domain/operations/spec-pools.js';
import { withRestartFor } from '../../domain/operations/requests.js';
import { withGeneralRules } from '../../adapters/postgres/databases/rules.js';
import { bouncerHosts, requireRuleChecks } from '../database/hosts.js';
import { arranged, type RuleOrder } from '../rules/arrange.js';
import { checkRules, confirmRules } from '../rules/change.js';
import { refusesMore } from '../rules/unserved.js';

interface Given extends Opened {
  readonly context: CommandContext<'config'>;
  readonly words: readonly string[];
  readonly spec: Spec;
}

const actions: Readonly<Record<string, ((given: Given) => Promise<number>) | undefined>> = {
  list,
  set,
  unset,
  edit,
  tune,
  history,
  rollback,
};

export const run: Command<'config'> = async (context) => {
  const [name = '', ...words] = context.words ?? [];
  const action = Object.hasOwn(actions, name) ? actions[name] : undefined;
  if (action === undefined) {
    throw new PgcmError(
      'usage',
      `usage: pgcm config ${Object.keys(actions).join('|')}|show. See: pgcm config --help`,
    );
  }
  const { member } = context.config;
  if (member !== '' && action !== set && action !== unset) {
    throw new PgcmError('usage', '--member belongs to pgcm config set and pgcm config unset');
  }
  return withCluster(context, 'settings', async (opened) => {
    if (member !== '') requireMembers(opened.known, [member]);
    const spec = openedSpec(opened.known.spec ?? EMPTY_SPEC, await repositoryKeys());
    return unlessRefused(context, action({ ...opened, context, words, spec }));
  });
};

/** @param names the settings that the command has named. With --restart, they count even if they are stored already. */
async function store(
  given: Given,
  spec: Spec,
  what: string,
  names: readonly string[] = [],
  asks = false,
): Promise<number> {
  const { config, flags: typed, stdout, stderr } = given.context;
  const hasNewRules = !isDeepStrictEqual(spec.hba, given.spec.hba);
  // A setup by hand has no keys, and its PgBouncers are the administrator's own.
  if (hasNewRules && refusesMore(given.spec.hba, spec.hba) && (await repositoryKeys()).length > 0)
    requireRuleChecks(await bouncerHosts(given), 'a rule that refuses clients');
  const isRollback = what.startsWith('rollback');
  if (hasNewRules) checkRules(given, { before: given.spec.hba, after: spec.hba }, config.force || isRollback);
  const strict = Object.entries(spec.pools ?? {}).some(
    ([name, value]) => value === 'statement' && given.spec.pools?.[name] !== value,
  );
  if (strict) stderr.write('With statement pooling, a client that begins a transaction is disconnected.\n');
  const summary = `config ${what}${config.member === '' ? '' : ` --member ${config.member}`}`;
  const status = await propose(given.context, given, {
    spec,
    summary,
    asks: asks || (strict && !hasConsent(given.context)),
    isForced: config.force,
    // A database that was dropped meanwhile must not block the way back.
    allowsAnyName: isRollback,
    switchoverOptions: unforcedOptionsOf(config, typed),
    restartsFor: config.restart
      ? withRestartFor(
          [],
          names.filter((name) => !isPoolName(name)),
        )
      : 'none',
  });
  // A second run confirms the rules that the first could not.
  if (!(hasNewRules || names.includes('hba')) || status !== 0 || config['dry-run']) return status;
  const say = (line: string): void => (config.json ? stderr : stdout).write(`${plainUpTo(2_000, line)}\n`);
  return (await confirmRules(given, say)) ? 0 : NOT_IN_EFFECT;
}

/** Puts changed rules where they work, and says what that has taken. */
function withArrangedRules({ spec: { hba }, context }: Given, spec: Spec, order: RuleOrder): Spec {
  if (isDeepStrictEqual(spec.hba, hba)) return spec;
  const { rules, notes } = arranged(hba, spec.hba, order);
  for (const note of notes)
    context.stderr.write(`Note: ${note}.
`);
  return { ...spec, hba: rules };
}

/** In a configuration file, this option would confirm every future change. */
const hasConsent = ({ config, flags }: Given['context']): boolean => config.yes && flags?.has('yes') === true;

/** Stores a whole spec, and asks first if there is a doubt about it. */
function replace(given: Given, { spec, doubt }: WholeSpec, what: string): Promise<number> {
  const { context } = given;
  if (doubt === undefined || hasConsent(context)) return store(given, spec, what);
  context.stderr.write(`${doubt}\n`);
  return store(given, spec, what, [], true);
}

const textOf = ({ spec, known }: Given): string =>
  specFile(
    spec,
    known.members.map(({ name }) => name),
  );

function list(given: Given): Promise<number> {
  const { config, stdout } = given.context;
  requireWords(given.words, [0, 0], 'pgcm config list');
  stdout.write(config.json ? `${clusterSpec.serialise(given.spec)}\n` : textOf(given));
  return Promise.resolve(0);
}

function set(given: Given): Promise<number> {
  const { words, context } = given;
  const pairs = words.map(assignment);
  const isWrong = pairs.length === 0 || pairs.some(([, value]) => value === undefined);
  if (isWrong)
    throw new PgcmError('usage', 'usage: pgcm config set NAME=VALUE..., without blanks around the =');
  const { member, json } = context.config;
  const spec = pairs.reduce((one, [name, typed = '']) => {
    const value = name.toLowerCase() === PRELOAD ? keepingStatistics(given.spec, member, typed) : typed;
    const remark = `${STATISTICS_LIBRARY} stays in the list. To remove it, ${TO_DO_WITHOUT}.\n`;
    if (value !== typed) (json ? context.stderr : context.stdout).write(remark);
    return withSetting(one, member, name, value);
  }, given.spec);
  // A value may contain a password, and the summary goes into the log.
  const names = pairs.map(([name]) => name);
  return store(given, withArrangedRules(given, spec, 'added'), `set ${[...new Set(names)].join(' ')}`, names);
}

function unset(given: Given): Promise<number> {
  const { words, context } = given;
  requireWords(words, [1, Infinity], 'pgcm config unset NAME...');
  const pairs = words.map(assignment);
  const spec = pairs.reduce(
    (one, [name, value]) =>
      name === 'hba' && value !== undefined
        ? withoutRule(one, value, given.spec)
        : withSetting(one, context.config.member, name, undefined),
    given.spec,
  );
  const names = pairs.map(([name]) => name);
  const hba = names.includes('hba') ? withGeneralRules(spec.hba) : spec.hba;
  return store(given, { ...spec, hba }, `unset ${[...new Set(names)].join(' ')}`, names);
}

function edit(given: Given): Promise<number> {
  const { words, context } = given;
  requireWords(words, [0, 1], 'pgcm config edit [FILE]');
  const use = async (file: string): Promise<number> => {
    const arrange = (spec: Spec): Spec => withArrangedRules(given, spec, 'ordered');
    return replace(given, await readSpecFile(file, given.spec, context.signal, arrange), 'edit');
  };
  return words[0] === undefined ? withEdited(textOf(given), context.stderr, use) : use(words[0]);
}

async function tune(given: Given): Promise<number> {
  const { context, known, spec } = given;
  const { config, stdout, stderr } = context;
  requireWords(given.words, [0, 0], 'pgcm config tune');
  const hosts = new Map(known.members.map(({ name }) => [name, sizeOf(given, name)]));
  const sizes = [...hosts].map(([name, size]) => `${name} has ${describeSize(size)}.\n`).join('');
  const wanted = tuned(spec, hosts);
  const remark =
    describeChanges(spec, wanted).length === 0
      ? 'The settings already fit these hosts.\n'
      : `"not set" stands for the value in each member's own files.\n`;
  (config.json ? stderr : stdout).write(sizes + remark);
  const asks = !hasConsent(context);
  return store(given, wanted, 'tune', ['shared_buffers', 'autovacuum_max_workers'], asks);
}

function sizeOf({ known }: Given, member: string): HostSize {
  const size = known.reports.find(({ name }) => name === member)?.size;
  if (size !== undefined) return size;
  throw new PgcmError(
    'refused',
    `${member} does not report its size, because its pgcm supervise is down or too old, or its disk hangs. See: pgcm status`,
  );
}

/** The newest comes first. A version above the spec's revision was never stored. */
async function versionsOf({ etcd, context, spec }: Given): Promise<readonly SpecVersion[]> {
  const all = await new EtcdJournal(etcd).versions(context.signal);
  const keys = await repositoryKeys();
  return all
    .map((one) => ({ ...one, spec: openedSpec(one.spec, keys) }))
    .filter((one) => one.spec.revision <= spec.revision)
    .sort((a, b) => b.spec.revision - a.spec.revision);
}

async function history(given: Given): Promise<number> {
  const { config, stdout } = given.context;
  requireWords(given.words, [0, 0], 'pgcm config history');
  const versions = await versionsOf(given);
  const entries = versions.map(({ at, by, summary, spec }, i) => {
    const before = spec.revision === 1 ? EMPTY_SPEC : versions[i + 1]?.spec;
    const changes = before === undefined ? [] : describeChanges(before, spec);
    const head = `Revision ${spec.revision}  ${localTime(new Date(at))}  ${by}: ${summary}\n`;
    return head + changes.map((line) => `  ${line}\n`).join('');
  });
  if (config.json)
    stdout.write(`{"versions":[${versions.map((one) => specVersion.serialise(one)).join(',')}]}\n`);
  else stdout.write(entries.join('') || 'Nothing has been changed with pgcm config yet.\n');
  return 0;
}

async function rollback(given: Given): Promise<number> {
  const { words, spec: now } = given;
  requireWords(words, [0, 1], 'pgcm config rollback [REVISION]');
  // Maintenance says what somebody is doing on a host right now, so it never goes back.
  const restored = (old: Spec): Spec =>
    [...old.members, ...now.members].reduce<Spec>(
      (spec, { name }) => withMember(spec, name, { maintenance: memberIn(now, name).maintenance }),
      { ...old, backup: now.backup, restored: now.restored, upgraded: now.upgraded },
    );
  const versions = (await versionsOf(given)).map(({ spec }) => spec);
  const isComplete = now.revision === 0 || versions.at(-1)?.revision === 1;
  const all = [...versions, ...(isComplete || words[0] === '0' ? [EMPTY_SPEC] : [])];
  const previous = all.find((one) => describeChanges(now, restored(one)).length > 0);
  const old = words[0] === undefined ? previous : all.find((one) => String(one.revision) === words[0]);
  if (old === undefined) {
    const which = words[0] === undefined ? 'earlier revision' : `revision ${JSON.stringify(words[0])}`;
    throw new PgcmError('usage', `there is no ${which}. See: pgcm config history`);
  }
  const spec = restored(old);
  // Revision 0 also lacks what pgcm init has set.
  const isLastChange = old === previous && old.revision > 0;
  const doubt =
    isLastChange || !hasRemovals(now, spec)
      ? undefined
      : `A rollback to revision ${old.revision} removes all settings and rules that were added since. To remove single ones, use pgcm config unset.`;
  return replace(given, { spec, doubt }, `rollback ${old.revision}`);
}
