import type { ClosedSessions } from '../../relay/lanes.js';
import { findings } from '../catalogue.js';
import type { ForeignText } from '../problem.js';
import { countSessions } from './endpoints.js';
import { some, type Names } from './phrases.js';

/** docs/developers/relay.md has the details of each. */
const reasons: Readonly<Record<string, string>> = {
  listen: 'LISTEN',
  'advisory-lock': 'an advisory lock',
  'temporary-object': 'a temporary table',
  'held-cursor': 'a cursor WITH HOLD',
  replication: 'replication or a backup',
  seed: 'a seed for random()',
  'sequence-value': 'currval or lastval of a value from before the move',
  library: 'a loaded library',
  'unknown-setting': 'a setting whose name is not known',
  'opaque-code': 'code that may have changed settings',
  'prepared-statement': 'a prepared statement that would differ',
  login: 'a login that no longer works',
  'login-defaults': 'changed defaults of the role or the database',
  busy: 'a transaction that did not end in time',
  'server-lost': 'a server that did not take it',
};

function describeGroup({ count, user, database, application, reason, detail }: ClosedSessions): string {
  const who = `role ${user}, database ${database}${application && `, application ${application}`}`;
  const why = Object.hasOwn(reasons, reason) ? reasons[reason] : `state that cannot be carried (${reason})`;
  return `${countSessions(count)} (${who}), because of ${why ?? ''}${detail && `: ${detail}`}`;
}

type Counts = { carried: number; closed: number };

/** The relay, and the sessions that it carries. */
export const ofRelay = findings({
  sessions: {
    'switchover-holds-sessions': (v: { sessions: number }) => [
      `a switchover carries ${countSessions(v.sessions)} to the new primary, except those with state such as LISTEN or an advisory lock`,
    ],
    'switchover-carries-sessions': (v: Counts) => [
      `a switchover would carry ${countSessions(v.carried)} to the new primary, and close ${v.closed}`,
    ],
    'session-would-close': (group: ClosedSessions, proxy) => [
      `on ${proxy}, it would close ${describeGroup(group)}`,
      'these clients must reconnect once',
    ],
    'sessions-carried': (v: Counts) => [
      `the relays have carried ${countSessions(v.carried)}, and closed ${v.closed}`,
    ],
    'session-closed': (group: ClosedSessions, proxy) => [
      `on ${proxy}, the relay has closed ${describeGroup(group)}`,
    ],
  },
  'no-relay': {
    'relay-fails': (v: { host: string; error: ForeignText }) => [
      `PgBouncer cannot use the relay, so it leads to PostgreSQL directly, and a switchover closes its sessions: ${v.error.text}`,
      `run on ${v.host}: systemctl start pgcm-relay.socket pgcm-relay. If that does not help, see: journalctl --unit pgcm-relay`,
    ],
    'relay-not-set-up': (v: { proxies: Names }) => [
      `a switchover closes the sessions on ${some(v.proxies)}, because no relay carries them`,
      'set pgbouncer-users-file, and install pgcm-relay.socket, as docs/manual-setup.md describes',
    ],
  },
  'old-relay': {
    'bouncer-awaits-restart': (v: { proxies: Names; units: Names }) => [
      `until it restarts, PgBouncer on ${some(v.proxies)} refuses most settings of a connection string, such as search_path`,
      `if its clients may reconnect once, run there: systemctl restart ${v.units.join(' ')}`,
    ],
    'relay-runs-old-code': (v: { proxies: Names }) => [
      `the relay on ${some(v.proxies)} runs the code from before an update, until it has no session`,
      'if its clients may reconnect once, run there: systemctl restart pgcm-relay',
    ],
  },
  'bouncer-saturated': {
    'relay-uses-processor': () => [
      'the relay uses a whole processor, and cannot use a second one',
      'spread its clients over more hosts',
    ],
  },
});
