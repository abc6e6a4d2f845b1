import { describeAlike, hostNames, type AlikeFindings } from '../../checks/causes.js';
import type { Finding } from '../../checks/finding.js';
import { problems } from '../catalogue.js';
import type { Problem } from '../problem.js';

/** The first line of `pgcm status`, and its lines Writes, Data and Failover. */

export const BEGINNINGS = { well: 'All is well.', busy: 'Busy:', unknown: 'Not sure:', problem: 'Not well:' };

/** By code or kind: the gist of those findings whose own text is too long for the first line. */
// prettier-ignore
const GISTS: ReadonlyMap<string, (hosts: string, count: number) => string> = new Map(Object.entries({
  'readers-wait': (hosts: string) => `readers wait for a connection at ${hosts}`,
  'clients-wait': (hosts: string) => `clients wait for a connection at ${hosts}`,
  'clients-held': (hosts: string) => `no primary is found by ${hosts}`,
  'bouncer-silent': (hosts: string) => `PgBouncer does not answer at ${hosts}`,
  'vanished-proxy': (hosts: string) => `etcd no longer lists ${hosts}`,
  'member-unreported': (hosts: string, count: number) => `${hosts} ${count === 1 ? 'is' : 'are'} offline`,
  'inspection-unanswered': (hosts: string) => `pgcm supervise does not answer on ${hosts}`,
  'inspection-incomplete': (hosts: string) => `some checks got no answer on ${hosts}`,
  'primary-unseen': () => 'the primary does not report, but a standby still streams',
  'etcd-silent': () => 'this host cannot read from etcd',
  'etcd-member-down': (hosts: string) => `etcd does not work on ${hosts}`,
  'nobody-entitled': () => 'no running member has every acknowledged commit',
  'commits-wait': () => 'commits wait for a standby',
  'missing-commits': (hosts: string) => `the primary lacks commits of ${hosts}`,
  'postgres-error': (hosts: string) => `PostgreSQL has died or does not start on ${hosts}`,
  'replay-blocked': (hosts: string) => `a query blocks the replay on ${hosts}`,
  'connections-used': (hosts: string) => `max_connections is nearly used up on ${hosts}`,
  'inodes-run-out': (hosts: string) => `a disk runs out of inodes on ${hosts}`,
  'multixact-members-run-out': () => 'the members of multixacts are running out',
  wraparound: () => 'transaction IDs are running out',
  'wraparound-stop': () => 'PostgreSQL refuses writes to prevent a wraparound',
}));

/** @param isHolding whether a proxy makes its clients wait. Its count of them comes later than that news. */
export function waitText(clients: number, isHolding = false): string {
  if (clients === 0) return isHolding ? 'new statements must wait' : 'no client waits';
  return clients === 1 ? '1 client waits' : `${clients} clients wait`;
}

type Names = { names: readonly string[] };
type Kinds = { kinds: readonly string[] };
type Primary = { primary: string };
type Successors = { successors: Problem | undefined };
type Trouble = { cause: Problem; more: number; primary: Problem; waiting: number };

const trouble =
  (level: keyof typeof BEGINNINGS) =>
  ({ cause, more, primary, waiting }: Trouble): [string] => [
    `${BEGINNINGS[level]} ${cause.text}${more > 0 ? ` (and ${more} other ${more === 1 ? 'finding' : 'findings'})` : ''}. ${primary.text}${waiting > 0 ? `, and ${waitText(waiting)}` : ''}.`,
  ];

const failover = (text: string, { successors }: Successors): [string] => [
  successors === undefined ? text : `${text}; ${successors.text}`,
];

// prettier-ignore
export const verdictPart = problems({
  'verdict-well': ({ primary, work }: { primary: Problem; work: Problem | undefined }) =>
    [`${BEGINNINGS.well} ${primary.text}, and ${work?.text ?? 'a failover would work'}.`],
  'verdict-busy': trouble('busy'),
  'verdict-unknown': trouble('unknown'),
  'verdict-problem': trouble('problem'),

  'worst-cause': ({ kind, code, alike }: { kind: string; code: string; alike: AlikeFindings<Finding> }) =>
    [(GISTS.get(code) ?? GISTS.get(kind))?.(hostNames(alike.all), alike.all.length) ?? describeAlike(alike)],
  'work-planned': () => ['planned work is running'],
  'work-repair': ({ names }: Names) => [`pgcm is bringing back ${names.join(' and ')}`],
  'work-switchover': () => ['a switchover is running'],
  'work-switchover-waits': ({ pid, user }: { pid: number; user: string }) => [`a switchover waits for pid ${pid} (user ${user})`],

  'primary-confirmed': ({ primary }: Primary) => [`${primary} is the primary`],
  'primary-last-known': ({ primary }: Primary) => [`The last known primary is ${primary}`],
  'primary-disputed': ({ names }: Names) => [`${names.join(' and ')} claim to be the primary`],
  'primary-unconfirmed': ({ names }: Names) => [`PostgreSQL runs as a primary on ${names.join(' and ')}`],
  'primary-none-seen': ({ names, isStandby }: Names & { isStandby: boolean }) => [
    `pgcm sees no primary${names.length === 0 ? '' : `: ${names.join(' and ')} had that role, but ${isStandby ? 'runs as a standby' : 'does not answer'}`}`,
  ],
  'primary-was-deposed': () => ['this member was the primary, and has not reported since'],

  'answer-unknown': () => ['not known'],
  'writes-work': ({ doReadersWait }: { doReadersWait: boolean }) => [`clients can write${doReadersWait ? ', but readers wait' : ''}`],
  'writes-await-upgrade': () => ['clients wait for the upgrade'],
  'writes-await-switchover': () => ['clients wait for the switchover'],
  'writes-stopped-for-job': () => ['stopped on purpose, for the running job'],
  'writes-may-go-on': () => ['not known: pgcm sees no primary, but a standby still streams'],
  'writes-fail': ({ kinds }: Kinds) => [`clients cannot write (${kinds.join(', ')})`],
  'writes-may-fail': ({ kinds }: Kinds) => [`clients may be unable to write (${kinds.join(', ')})`],
  'writes-unanswered': () => ['not known: no primary answers this host'],
  'writes-without-proxies': ({ primary }: Primary) => [`${primary} accepts writes, but the proxies are not known`],

  'data-safe': ({ primary }: Primary) => [`commits are on ${primary} and on a synchronous standby`],
  'data-at-risk': ({ kinds }: Kinds) => [`at risk (${kinds.join(', ')})`],
  'data-with-job': () => ['the running job looks after it'],
  'data-incomplete': () => ['at risk: no running member has every commit'],
  'data-on-primary-only': ({ primary }: Primary) => [`at risk: a new commit may be only on ${primary}`],

  'failover-works': (values: Successors) => failover('should work', values),
  'failover-in-doubt': (values: Successors) => failover('may not work', values),
  'failover-unknown': (values: Successors) => failover('not known', values),
  'failover-overdue': (values: Successors) => failover('has not happened', values),
  'failover-not-due': (values: Successors) => failover('none is due while the job runs', values),
  'failover-blocked': (values: Successors & Kinds) =>
    failover(`would not work (${values.kinds.join(', ') || 'etcd would lose its majority'})`, values),
  'failover-successors': ({ names, offline, stopped, isBlocked }: Names & Record<'offline' | 'stopped', readonly string[]> & { isBlocked: boolean }) => {
    const all = names.map((name) => name + (offline.includes(name) ? ' (offline)' : stopped.includes(name) ? ' (stopped)' : '')).join(' or ');
    return [isBlocked && all !== '' ? `once that is fixed, it would go to ${all}` : `${all || 'no standby'} may be promoted`];
  },
});
