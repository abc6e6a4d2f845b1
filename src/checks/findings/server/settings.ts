import type { ConfiguredSetting, ServerCheckup } from '../../../domain/checks/checkup.js';
import type { Finding } from '../../../domain/checks/finding.js';
import { mistakesIn } from '../../../domain/operations/spec-rules.js';
import { EMPTY_SPEC, memberIn, type Spec } from '../../../domain/operations/spec.js';
import { configuration, type MembersByValue } from '../../../domain/problems/findings/settings.js';
import { shellWord } from '../../../util/text/shell-word.js';
import { checkupOf, primaryNode, reportOf, valueOf, type Facts } from '../../observe.js';
import { byValue, differing } from './compare.js';

/** Settings that differ between the members, now or after their next reload or restart. */

interface Compared extends ServerCheckup {
  readonly member: string;
}

interface Difference {
  readonly name: string;
  readonly groups: MembersByValue;
  /** Whether `groups` has values of the files that are not in effect yet. */
  readonly isFuture: boolean;
}

/** The values of further settings are left out, so that they do not bury other findings. */
const MOST_SETTINGS = 10;

const specOf = (facts: Facts): Spec => valueOf(facts.coordination)?.spec ?? EMPTY_SPEC;

function comparedIn(facts: Facts): readonly Compared[] {
  return facts.nodes.flatMap((node) => {
    const server = checkupOf(node)?.server;
    return server === undefined ? [] : [{ member: node.name, ...server }];
  });
}

const lineOf = ({ configured }: Compared, name: string): ConfiguredSetting | undefined =>
  configured.find((one) => one.name === name);

const awaits = (one: Compared, name: string): boolean =>
  one.pendingRestart.some((pending) => pending.name === name && !pending.overridden) ||
  lineOf(one, name)?.isUnloaded === true;

const isAltered = (line: ConfiguredSetting | undefined): boolean =>
  line?.file.endsWith('/postgresql.auto.conf') === true;

/** The settings whose new value only some members have in their files. */
function futureDifferences(members: readonly Compared[]): readonly Difference[] {
  // A daemon of 0.6.0 does not tell, and neither does a member whose files have an error.
  if (members.some(({ configured }) => configured.length === 0)) return [];
  return differing(
    members.map((one) => ({ ...one, settings: one.configured })),
    true,
  )
    .filter(({ name }) => members.some((one) => awaits(one, name)))
    .map((one) => ({ ...one, isFuture: true }));
}

function differencesIn(facts: Facts): readonly Difference[] {
  const [members, spec] = [comparedIn(facts), specOf(facts)];
  const future = futureDifferences(members);
  // The same new value on all members only lacks a restart, which `pending-restart` reports.
  const isOnItsWay = (name: string): boolean =>
    members.some(({ pendingRestart }) => pendingRestart.some((one) => one.name === name)) &&
    (name in spec.settings ||
      (byValue(members.map((one) => [one.member, lineOf(one, name)?.value])).length === 1 &&
        members.every((one) => lineOf(one, name) !== undefined)));
  const present = differing(members, true)
    .filter(({ name }) => !future.some((one) => one.name === name) && !isOnItsWay(name))
    .map((one) => ({ ...one, isFuture: false }));
  return [...future, ...present].filter(({ name }) => !spec.members.some(({ settings }) => name in settings));
}

/** A restart for these would leave the members with different values, and may move the primary to one with the old value. */
export function unevenSettings(facts: Facts): readonly string[] {
  const members = comparedIn(facts);
  const isOfSpec = (name: string): boolean =>
    isManaged(name, facts) && !members.some((one) => isAltered(lineOf(one, name)));
  return differencesIn(facts).flatMap(({ name, isFuture }) => (isFuture && !isOfSpec(name) ? name : []));
}

/** After `pgcm config unset`, a member in maintenance still has the old line. */
const isManaged = (name: string, facts: Facts): boolean =>
  name in specOf(facts).settings ||
  comparedIn(facts).some((one) => lineOf(one, name)?.file.endsWith('/pgcm.conf') === true);

export function settingFindings(facts: Facts): readonly Finding[] {
  const all = differencesIn(facts).flatMap((one) =>
    isManaged(one.name, facts) ? ofManaged(one, facts) : ofUnmanaged(one, facts),
  );
  const names = all.slice(MOST_SETTINGS).map(({ values }) => String(values['name']));
  return [
    ...all.slice(0, MOST_SETTINGS),
    ...(names.length > 0 ? [configuration('more-settings-differ', [], { names })] : []),
  ];
}

function ofManaged(difference: Difference, facts: Facts): readonly Finding[] {
  const { name, isFuture } = difference;
  const members = comparedIn(facts).map(({ member }) => member);
  // The note `alter-system-overrides` has the cure.
  if (members.some((member) => reportOf(facts, member)?.overridden?.includes(name))) return [];
  const resting = members.filter((member) => memberIn(specOf(facts), member).maintenance);
  if (resting.length > 0)
    return [configuration('setting-awaits-maintenance', [], { ...difference, resting })];
  return isFuture ? [] : [configuration('setting-not-loaded', [], difference)];
}

function ofUnmanaged(difference: Difference, facts: Facts): Finding {
  const { name } = difference;
  const members = comparedIn(facts);
  const lines = members.flatMap((one) => {
    const line = lineOf(one, name);
    // The likeliest intention is the newest change, then one by ALTER SYSTEM, and then what clients get now.
    const rank =
      4 * Number(awaits(one, name)) +
      2 * Number(isAltered(line)) +
      Number(one.member === primaryNode(facts)?.name);
    return line === undefined ? [] : { ...line, member: one.member, rank };
  });
  const [wanted] = lines.toSorted((a, b) => b.rank - a.rank);
  const isNative = members.every(({ member }) => reportOf(facts, member)?.obeys === true);
  const proposal = { ...EMPTY_SPEC, backup: specOf(facts).backup, settings: { [name]: wanted?.value ?? '' } };
  if (
    wanted === undefined ||
    !isNative ||
    mistakesIn(
      proposal,
      members.map(({ member }) => member),
    ).length > 0
  )
    return configuration('setting-differs', [], difference);
  return configuration('setting-differs-outside-spec', [], {
    ...difference,
    source: wanted.member,
    file: wanted.isChecksum ? wanted.file : undefined,
    assignment: shellWord(`${name}=${wanted.isChecksum ? 'VALUE' : wanted.value}`),
    needsRestart: wanted.needsRestart,
    resets: lines.flatMap((line) => (isAltered(line) && line.value !== wanted.value ? line.member : [])),
  });
}
