import type { FailureCause, LoginClosure } from '../../checks/rehearsal.js';
import { findings, problems } from '../catalogue.js';
import { adviceForAccess } from '../members/access.js';
import type { ForeignText } from '../problem.js';
import type { Wording } from '../word.js';
import { RELOAD, some, type Names } from './phrases.js';

/** Why PostgreSQL turns a login away after its password. */
export const closedLogin = problems({
  'role-is-missing': () => ['the role does not exist'],
  'database-is-missing': () => ['the database does not exist'],
  'database-allows-nobody': () => ['the database has ALLOW_CONNECTIONS false'],
  'role-has-nologin': () => ['the role has NOLOGIN'],
  'password-has-expired': () => ['the password has expired (VALID UNTIL)'],
  'role-has-limit-0': () => ['the role has CONNECTION LIMIT 0'],
  'database-has-limit-0': () => ['the database has CONNECTION LIMIT 0'],
  'role-lacks-connect': () => ['the role lacks the privilege CONNECT'],
} satisfies Record<LoginClosure, Wording<never>>);

interface Tried {
  /** The proxies or members that have found the failure. */
  readonly by: Names;
  readonly isProxy: boolean;
  /** What they have tried, such as databases. */
  readonly about: Names;
  readonly error: ForeignText;
  /** Unknown for most errors, and for all that 0.6.0 reports. */
  readonly cause: FailureCause | undefined;
}

const MOST_NAMES = 5;

export const witnesses = ({ by, isProxy }: Pick<Tried, 'by' | 'isProxy'>): string =>
  `${isProxy ? (by.length === 1 ? 'proxy ' : 'proxies ') : ''}${some(by, MOST_NAMES)}`;

/** PostgreSQL tells a client only that the password is wrong. */
const EXPIRY = "whether the role has expired (VALID UNTIL). This member's PostgreSQL log has the reason";

const cure = ({ cause }: Tried, member: string): string | undefined =>
  cause === 'lost-memory' || cause === 'damaged' ? adviceForAccess(cause, member) : undefined;

function refusal(v: Tried, role: string): string {
  if (v.cause === 'password') return `check the password on the host of the proxy, and ${EXPIRY}`;
  return v.cause === 'no-connect'
    ? `run on the primary: GRANT CONNECT ON DATABASE DATABASE_NAME TO ROLE_NAME, for that database and ${role}`
    : "check this member's pg_hba.conf and log, and the password and CA on the host of the proxy";
}

const ON_THAT_HOST = 'remove the cause on that host';

// prettier-ignore
export const rehearsed = findings({
  'clients-shut-out': {
    'clients-cannot-connect': (v: Tried) => [`the clients of ${witnesses(v)} cannot connect to this member: ${v.error.text}`,
      "check the firewalls between the hosts, and this member's listen_addresses, ssl and certificate"],
    'probe-login-fails': (v: Tried, member) => [`${witnesses(v)} cannot log in to this member as probe-user: ${v.error.text}`,
      cure(v, member) ?? refusal(v, 'the role in probe-user')],
    'client-login-refused': (v: Tried, member) => [`this member refuses the login of ${v.about[0]} from ${witnesses(v)}: ${v.error.text}`,
      cure(v, member) ?? refusal(v, 'role')],
  },
  'cannot-follow': {
    'route-stays-unsaved': (v: Tried) => [`its clients follow a new primary, but a restart of PgBouncer would load the old one: ${v.error.text}`, ON_THAT_HOST],
    'route-cannot-change': (v: Tried) => [`its clients could not follow a new primary: ${v.error.text}`, ON_THAT_HOST],
    'pool-cannot-reconnect': (v: Tried) => [`the login of ${v.about[0]} fails, because ${v.error.text}. Only connections that PgBouncer has already opened still work`,
      'allow that login again; if it is closed on purpose, terminate its sessions on the primary with pg_terminate_backend'],
  },
  'database-shut': {
    'own-roles-lack-grants': (v: Tried) => [v.error.text,
      `run these statements on the primary, in the database ${v.about[0]}. Outside of maintenance mode, pgcm does that by itself`],
    'database-login-fails': (v: Tried, member) => [`a login to ${v.about.length === 0 ? 'this member' : `the database ${some(v.about, MOST_NAMES)}`} fails: ${v.error.text}`,
      cure(v, member) ?? (v.cause === 'closed' ? 'undo the change to pg_hba.conf, the role or the database that this error names'
          : 'remove the cause that this error names: for example, install or mount what is missing on this member')],
  },
  'library-missing': { 'database-lacks-file': (v: Tried) => [`tables or functions in the database ${some(v.about, MOST_NAMES)} fail on this member: ${v.error.text}`,
    'install it on this member; PostgreSQL may see a new locale only after a restart'] },
  'replication-shut-out': { 'replication-login-fails': (v: Tried, member) => [`${witnesses(v)} cannot open a new replication connection to this member: ${v.error.text}`,
    v.cause === 'password' ? `check the password file on ${witnesses(v)}, and ${EXPIRY}`
      : cure(v, member) ?? "check the firewalls, and this member's pg_hba.conf and certificate"] },
  'etcd-unreached': { 'etcd-needs-primary-host': (v: Tried) => [`without the host of the primary, it would reach no member of etcd: ${v.error.text}`,
    'check etcd-endpoints on that host, and the firewalls between it and the other members of etcd'] },
  'etcd-link': { 'etcd-link-fails': (v: Tried) => [`its member of etcd cannot reach that of ${v.about[0]}, so etcd may not survive the loss of another host: ${v.error.text}`,
    'check the firewalls between the two hosts'] },
  'promotion-fails': {
    'edits-not-loaded': (v: Tried) => [`${v.error.text} was edited on this member, but not reloaded. A promotion would bring that into effect untried`,
      `check the edit, and run there: ${RELOAD}`],
    'would-fail-as-primary': (v: Tried) => [`this member would not work as the primary: ${v.error.text}`,
      'remove the cause on this member'],
  },
  'not-rehearsed': {
    'rehearsal-unanswered': (v: { error: ForeignText }) => [`pgcm could not try whether this member would work as the primary: ${v.error.text}`,
      'if this lasts, check the disks and the load of that host'],
    'databases-untried': (v: { untried: number }) => [`pgcm has not yet tried to log in to ${v.untried} of this member's databases`,
      'it tries more with each pgcm status'],
  },
});
