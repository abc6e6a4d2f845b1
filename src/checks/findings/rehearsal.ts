import { BAD_DISK, isSameFailure, UNLOADED, UNSAVED, type Failure } from '../../domain/checks/rehearsal.js';
import { isPromotable } from '../../domain/operations/spec.js';
import { groupsOf } from '../../domain/groups.js';
import { primariesOf, valueOf, type Facts } from '../observe.js';
import { losesMajority } from './majority.js';
import { livingProxies } from './proxies.js';
import { withChangedRole } from './server/roles.js';
import { asNotice, type Finding } from '../../domain/checks/finding.js';
import { rehearsed, witnesses } from '../../domain/problems/findings/rehearsal.js';
import { foreign } from '../../domain/problems/problem.js';

/** A failure, and the proxy or member that has found it. */
export interface Witnessed extends Failure {
  readonly by: string;
  readonly isProxy: boolean;
}

/** What all hosts have found. Other findings report a member whose PostgreSQL is down. */
export function failuresIn(facts: Facts): readonly Witnessed[] {
  const runs = (member: string): boolean =>
    facts.nodes.some(
      ({ name, inspection }) => name === member && valueOf(inspection)?.postgres !== undefined,
    );
  return [
    ...livingProxies(facts).flatMap(({ id: by, rehearsal }) =>
      (rehearsal?.failures ?? []).map((one) => ({ ...one, by, isProxy: true })),
    ),
    ...facts.nodes.flatMap(({ name: by, rehearsal }) =>
      (valueOf(rehearsal)?.failures ?? []).map((one) => ({ ...one, by, isProxy: false })),
    ),
  ].filter(({ member, by }) => member === '' || member === by || runs(member));
}

/** Whether `member` has this failure too, according to `all`. */
export function sharesFailure(member: string, failure: Witnessed, all: readonly Witnessed[]): boolean {
  const isOwn = !failure.isProxy && failure.by === failure.member;
  const isSame = (other: Witnessed): boolean =>
    other.isProxy === failure.isProxy && (isOwn ? other.by === other.member : other.by === failure.by);
  return all.some((other) => other.member === member && isSame(other) && isSameFailure(other, failure));
}

/** What would be worse with this member as the primary. */
export function drawbacksOf(member: string, facts: Facts): readonly Witnessed[] {
  const [all, [primary = '']] = [failuresIn(facts), primariesOf(facts)];
  return all.filter(
    (one) =>
      (one.member === member && !sharesFailure(primary, one, all)) ||
      (one.part === 'etcd' && !one.isProxy && one.by === member && !losesMajority(facts)),
  );
}

const MOST_FINDINGS = 10;

const groupedByCause = (failures: readonly Witnessed[]): readonly (readonly [Witnessed, ...Witnessed[]])[] =>
  groupsOf(failures, ({ part, member, isProxy, by, about, lacks, cause }) => [
    [part, member, isProxy, member === '' && !isProxy && by, cause],
    part === 'library' ? lacks : part !== 'database' && about,
  ]);

/** One finding for each cause, however many proxies or databases have met it. */
export const describeFailures = (failures: readonly Witnessed[]): readonly Finding[] =>
  groupedByCause(failures).map(findingOf);

function findingOf(group: readonly [Witnessed, ...Witnessed[]]): Finding {
  const distinct = (field: 'by' | 'about'): readonly string[] =>
    [...new Set(group.map((one) => one[field]))].filter((name) => name !== '');
  const [{ member, isProxy, why, cause }] = group;
  const values = { by: distinct('by'), isProxy, about: distinct('about'), error: foreign(why), cause };
  const found = rehearsed(codeOf(group[0]), member || values.by, values);
  return { ...found, subject: member || witnesses(values) };
}

const CODES = {
  pool: 'pool-cannot-reconnect',
  library: 'database-lacks-file',
  replication: 'replication-login-fails',
  etcd: 'etcd-needs-primary-host',
  'etcd-link': 'etcd-link-fails',
  unknown: 'would-fail-as-primary',
} as const;

type FailureCode = Exclude<Parameters<typeof rehearsed>[0], 'rehearsal-unanswered' | 'databases-untried'>;

function codeOf({ part, member, about }: Failure): FailureCode {
  if (part === 'clients' && about === '') return 'clients-cannot-connect';
  if (part === 'clients') return about === 'probe-user' ? 'probe-login-fails' : 'client-login-refused';
  if (part === 'route') return about === UNSAVED ? 'route-stays-unsaved' : 'route-cannot-change';
  if (part === 'database') return member === '' ? 'own-roles-lack-grants' : 'database-login-fails';
  if (part === 'promotion') return about === UNLOADED ? 'edits-not-loaded' : 'would-fail-as-primary';
  return CODES[part];
}

/** The kinds that members find about a member. Unlike those of proxies, a dry run gets them afresh. */
const memberKinds: ReadonlySet<string> = new Set([
  'database-shut',
  'library-missing',
  'replication-shut-out',
  'promotion-fails',
]);

export const isAboutMember = ({ kind, subject }: Finding, member: string): boolean =>
  subject === member && memberKinds.has(kind);

/** The kinds that a new rehearsal may confirm or clear. */
export const rehearsalKinds: ReadonlySet<string> = new Set([
  ...memberKinds,
  ...['clients-shut-out', 'cannot-follow', 'etcd-unreached', 'etcd-link'],
]);

/** For `pgcm status`. */
export function failoverFindings(facts: Facts): readonly Finding[] {
  const [all, [primary = '']] = [failuresIn(facts), primariesOf(facts)];
  const spec = valueOf(facts.coordination)?.spec;
  const isSilent = (voter: string): boolean =>
    valueOf(facts.voters)?.some(({ name, works }) => name === voter && !works) === true;
  const relevant = all.filter(({ part, member, about }) => {
    // See diskFindings().
    if (part === 'promotion' && about === BAD_DISK) return false;
    if (part === 'etcd') return !losesMajority(facts);
    if (part === 'etcd-link') return !isSilent(about);
    return member === '' || member === primary || isPromotable(spec, member);
  });
  // A function that works nowhere is a leftover, and no failover changes that.
  const concerns = groupedByCause(relevant).map((group) => {
    const found = withChangedRole(findingOf(group), facts);
    return group[0].part === 'library' && sharesFailure(primary, group[0], all) ? asNotice(found) : found;
  });
  const byHosts = groupsOf(concerns, ({ hosts }) => hosts);
  return [...byHosts.flatMap((some) => some.slice(0, MOST_FINDINGS)), ...unproven(facts)];
}

function unproven({ nodes }: Facts): readonly Finding[] {
  return nodes.flatMap(({ name, inspection, rehearsal }): readonly Finding[] => {
    if (rehearsal === undefined || valueOf(inspection)?.postgres === undefined) return [];
    if (rehearsal.kind === 'failure' && rehearsal.why !== 'unsupported')
      return [rehearsed('rehearsal-unanswered', name, { error: foreign(rehearsal.error) })];
    const untried = valueOf(rehearsal)?.untried ?? 0;
    return untried === 0 ? [] : [asNotice(rehearsed('databases-untried', name, { untried }))];
  });
}

/** For a switchover. Only what the move would make worse stands in its way: otherwise the move may be the cure. */
export function rehearsalFindings(facts: Facts, target: string | undefined): readonly Finding[] {
  if (target === undefined) return [];
  const all = failuresIn(facts);
  const drawbacks = drawbacksOf(target, facts).filter(({ part }) => part !== 'etcd');
  const isDrawback = (one: Witnessed): boolean =>
    drawbacks.some(
      (other) => other.by === one.by && other.member === one.member && isSameFailure(one, other),
    );
  const blocking = [
    ...drawbacks,
    ...all.filter(({ part, about }) => (part === 'route' && about !== UNSAVED) || part === 'pool'),
  ];
  const others = all.filter((one) => one.member !== '' && !isDrawback(one));
  return [
    ...describeFailures(blocking),
    ...unproven(facts).filter(({ hosts }) => hosts.includes(target)),
    ...describeFailures(others).map(asNotice),
  ]
    .slice(0, 2 * MOST_FINDINGS)
    .map((one) => ({ ...withChangedRole(one, facts), weight: one.weight }));
}
