import { BAD_DISK, isSameFailure, UNLOADED, UNSAVED, type Failure } from '../../domain/checks/rehearsal.js';
import { cureOf } from '../../domain/checks/server-access.js';
import { isPromotable } from '../../domain/operations/spec.js';
import { primariesOf, valueOf, type Facts } from '../observe.js';
import { losesMajority } from './majority.js';
import { isOnLostHost } from './absent.js';
import { asNotice, finding, notice, type Finding } from '../../domain/checks/finding.js';

/** A failure, and the proxy or member that has found it. */
export interface Witnessed extends Failure {
  readonly by: string;
  readonly isProxy: boolean;
}

/** What all hosts have found. Other findings report a member whose PostgreSQL is down. */
export function failuresIn(facts: Facts): readonly Witnessed[] {
  const proxies = (valueOf(facts.proxies)?.proxies ?? []).filter((proxy) => !isOnLostHost(proxy, facts));
  const runs = (member: string): boolean =>
    facts.nodes.some(
      ({ name, inspection }) => name === member && valueOf(inspection)?.postgres !== undefined,
    );
  return [
    ...proxies.flatMap(({ id: by, rehearsal }) =>
      (rehearsal?.failures ?? []).map((one) => ({ ...one, by, isProxy: true })),
    ),
    ...facts.nodes.flatMap(({ name: by, rehearsal }) =>
      ((rehearsal && valueOf(rehearsal))?.failures ?? []).map((one) => ({ ...one, by, isProxy: false })),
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

const MOST_NAMES = 5;
const MOST_FINDINGS = 10;

function some(names: readonly string[]): string {
  const more = names.length - MOST_NAMES;
  return names.slice(0, MOST_NAMES).join(', ') + (more > 0 ? ` and ${more} more` : '');
}

type Described = Finding & { readonly first: Witnessed };

/** One text for each cause, however many proxies or databases have met it. */
export function describeFailures(failures: readonly Witnessed[]): readonly Described[] {
  const groups = new Map<string, Witnessed[]>();
  for (const one of failures) {
    const about = one.part === 'library' ? one.why : one.part === 'database' ? '' : one.about;
    const key = JSON.stringify([
      one.part,
      one.member,
      one.isProxy,
      one.member === '' && !one.isProxy && one.by,
      about,
    ]);
    groups.set(key, [...(groups.get(key) ?? []), one]);
  }
  return [...groups.values()].flatMap(([first, ...rest]) => {
    if (first === undefined) return [];
    const distinct = (of: (one: Witnessed) => string): readonly string[] =>
      [...new Set([first, ...rest].map(of))].filter((name) => name !== '');
    const hosts = distinct(({ by }) => by);
    const by = first.isProxy ? `${hosts.length === 1 ? 'proxy' : 'proxies'} ${some(hosts)}` : some(hosts);
    const { kind, text, wayOut } = wordsFor(first, by, some(distinct(({ about }) => about)));
    const cure = first.member === '' ? undefined : cureOf(first.why, first.member);
    return [{ first, ...finding(kind, first.member || by, text, cure ?? wayOut) }];
  });
}

/** PostgreSQL tells a client only that the password is wrong. */
const EXPIRY = "whether the role has expired (VALID UNTIL). This member's PostgreSQL log has the reason";

function wordsFor(
  { part, member, about, why }: Failure,
  by: string,
  databases: string,
): Pick<Finding, 'kind' | 'text' | 'wayOut'> {
  switch (part) {
    case 'clients':
      return {
        kind: 'clients-shut-out',
        text:
          about === ''
            ? `the clients of ${by} cannot connect to this member: ${why}`
            : about === 'probe-user'
              ? `${by} cannot log in to this member as probe-user: ${why}`
              : `this member refuses the login of ${about} from ${by}: ${why}`,
        wayOut:
          about === ''
            ? "check the firewalls between the hosts, and this member's listen_addresses, ssl and certificate"
            : why.includes('password authentication failed')
              ? `check the password on the host of the proxy, and ${EXPIRY}`
              : why.includes('permission denied for database')
                ? `run on the primary: GRANT CONNECT ON DATABASE, for that database and ${about === 'probe-user' ? 'the role in probe-user' : 'role'}`
                : "check this member's pg_hba.conf and log, and the password and CA on the host of the proxy",
      };
    case 'route':
      return {
        kind: 'cannot-follow',
        text:
          about === UNSAVED
            ? `its clients follow a new primary, but a restart of PgBouncer would load the old one: ${why}`
            : `its clients could not follow a new primary: ${why}`,
        wayOut: 'remove the cause on that host',
      };
    case 'pool':
      return {
        kind: 'cannot-follow',
        text: `the login of ${about} fails, because ${why}. Only connections that PgBouncer has already opened still work`,
        wayOut:
          'allow that login again; if it is closed on purpose, end its sessions on the primary with pg_terminate_backend',
      };
    case 'database':
      if (member === '') {
        const wayOut = `run these statements on the primary, in the database ${about}. Outside of maintenance mode, pgcm does that by itself`;
        return { kind: 'database-shut', text: why, wayOut };
      }
      return {
        kind: 'database-shut',
        text: `a login to ${databases === '' ? 'this member' : `the database ${databases}`} fails: ${why}`,
        wayOut: /not currently accepting connections|pg_hba\.conf|not permitted to log in|SASL/.test(why)
          ? 'undo the change to pg_hba.conf, the role or the database that this error names'
          : 'remove the cause that this error names: for example, install or mount what is missing on this member',
      };
    case 'library':
      return {
        kind: 'library-missing',
        text: `tables or functions in the database ${databases} fail on this member: ${why}`,
        wayOut: 'install it on this member; PostgreSQL may see a new locale only after a restart',
      };
    case 'replication':
      return {
        kind: 'replication-shut-out',
        text: `${by} cannot open a new replication connection to this member: ${why}`,
        wayOut: why.includes('password')
          ? `check the password file on ${by}, and ${EXPIRY}`
          : "check the firewalls, and this member's pg_hba.conf and certificate",
      };
    case 'etcd':
      return {
        kind: 'etcd-unreached',
        text: `without the host of the primary, it would reach no member of etcd: ${why}`,
        wayOut:
          'check etcd-endpoints on that host, and the firewalls between it and the other members of etcd',
      };
    case 'etcd-link':
      return {
        kind: 'etcd-link',
        text: `its member of etcd cannot reach that of ${about}, so etcd may not survive the loss of another host: ${why}`,
        wayOut: 'check the firewalls between the two hosts',
      };
    default:
      if (about === UNLOADED) {
        return {
          kind: 'promotion-fails',
          text: `${why} was edited on this member, but not reloaded. A promotion would bring that into effect untried`,
          wayOut: 'check the edit, and run there: SELECT pg_reload_conf()',
        };
      }
      return {
        kind: 'promotion-fails',
        text: `this member would not work as the primary: ${why}`,
        wayOut: 'remove the cause on this member',
      };
  }
}

/** The kinds that members find about a member. Unlike those of proxies, a dry run gets them afresh. */
export const memberKinds: ReadonlySet<string> = new Set([
  'database-shut',
  'library-missing',
  'replication-shut-out',
  'promotion-fails',
]);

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
  const concerns = describeFailures(relevant).map(({ first, ...found }) =>
    first.part === 'library' && sharesFailure(primary, first, all) ? asNotice(found) : found,
  );
  const subjects = [...new Set(concerns.map(({ subject }) => subject))];
  return [
    ...subjects.flatMap((subject) =>
      concerns.filter((one) => one.subject === subject).slice(0, MOST_FINDINGS),
    ),
    ...unproven(facts),
  ];
}

function unproven({ nodes }: Facts): readonly Finding[] {
  return nodes.flatMap(({ name: subject, inspection, rehearsal }): readonly Finding[] => {
    if (rehearsal === undefined || valueOf(inspection)?.postgres === undefined) return [];
    if (rehearsal.kind === 'failure' && rehearsal.why !== 'unsupported') {
      const text = `pgcm could not try whether this member would work as the primary: ${rehearsal.error}`;
      return [
        finding('not-rehearsed', subject, text, 'if this lasts, check the disks and the load of that host'),
      ];
    }
    const untried = valueOf(rehearsal)?.untried ?? 0;
    const text = `pgcm has not yet tried to log in to ${untried} of this member's databases`;
    return untried === 0
      ? []
      : [notice('not-rehearsed', subject, text, 'it tries more with each pgcm status')];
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
    ...describeFailures(blocking).map(({ kind, subject, text, wayOut }) =>
      finding(kind, subject, text, wayOut),
    ),
    ...unproven(facts).filter(({ subject }) => subject === target),
    ...describeFailures(others).map(({ kind, subject, text, wayOut }) => notice(kind, subject, text, wayOut)),
  ].slice(0, 2 * MOST_FINDINGS);
}
