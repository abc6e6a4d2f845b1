import type { ConnectionSlots, LockBlocker } from '../../checks/checkup.js';
import { describeBackend, type OpenTransaction } from '../../checks/open-transaction.js';
import { literal } from '../../checks/sql-literal.js';
import type { PoolQueue } from '../../routing/pool-waits.js';
import { formatWholeSeconds } from '../../spans.js';
import { findings } from '../catalogue.js';
import { describeTransaction } from '../switchover/clients.js';
import { rollBack, terminate } from './vacuum.js';

type Scarce = ConnectionSlots & { advised: number; isNative: boolean };

const raise = ({ advised, isNative }: Scarce): string =>
  isNative
    ? `run: pgcm config set max_connections=${advised} --restart`
    : `raise max_connections to ${advised} on all members`;

/** `host` is that of the proxy. */
type Waiting = PoolQueue & { host: string };
type Occupied<T = OpenTransaction> = Waiting & { blocker: T & { member: string } };
type Locked = Occupied<LockBlocker>;

const waited = (v: Waiting): string =>
  `${v.clientsWaiting === 1 ? '1 client has' : `${v.clientsWaiting} clients have`} waited up to ${formatWholeSeconds(v.longestWait)} at the ${v.endpoint} endpoint (role ${v.user}, database ${v.database})`;

const locked = (v: Locked, holder: string): string =>
  `${waited(v)}. On ${v.blocker.member}, ${holder}. It blocks ${v.blocker.waiters.length} statement(s)`;

const poolState = ({ servers }: Waiting): string =>
  servers === 0
    ? 'Their pool gets no connection to PostgreSQL'
    : `All ${servers} connection(s) of their pool are in use`;

/** Clients that get no connection to PostgreSQL. */
// prettier-ignore
export const ofPools = findings({
  'connections-used': { 'connections-run-out': (v: Scarce) => [`PostgreSQL has ${v.used} connections, and ${v.used >= v.total - v.reserved ? 'refuses' : 'will refuse'} new clients at ${v.total - v.reserved}, because max_connections is ${v.total}`,
    `see who is connected in pg_stat_activity; if they are needed, ${raise(v)}`] },
  'pools-too-large': { 'pools-outgrow-server': (v: Scarce & Record<'proxies' | 'pools' | 'sessions' | 'own', number>) => [`${v.proxies} hosts can need ${v.pools + v.sessions + v.own} connections (${v.pools} for pools, ${v.sessions} for sessions, ${v.own} for pgcm), but max_connections = ${v.total} admits ${v.total - v.reserved}. Under load, clients can be refused`,
    `limit the pools as docs/connect.md describes, or ${raise(v)}`] },
  'clients-wait': {
    'pool-locked-by-transaction': (v: Locked) => [locked(v, describeTransaction(v.blocker)),
      terminate(v.blocker, v.blocker.member)],
    'pool-locked-by-session': (v: Locked) => [locked(v, `${describeBackend(v.blocker)} holds a lock outside a transaction`),
      terminate(v.blocker, v.blocker.member)],
    'pool-locked-by-prepared': (v: Locked) => [locked(v, `the user ${v.blocker.user} prepared the transaction ${literal(v.blocker.gid)} ${formatWholeSeconds(v.blocker.age)} ago`),
      rollBack(v.blocker, v.blocker.member)],
    'pool-locked-by-replay': (v: Locked) => [locked(v, 'the replay holds a lock for a transaction of the primary'),
      "to find that transaction, run on the primary: SELECT pid FROM pg_locks WHERE mode = 'AccessExclusiveLock' AND granted"],
    'pool-occupied': (v: Occupied) => [`${waited(v)}. On ${v.blocker.member}, ${describeTransaction(v.blocker)}. ${poolState(v)}`,
      v.servers === 0 ? `other pools may have reached the host's limit; if not, see the log of PgBouncer on ${v.host}`
        : terminate(v.blocker, v.blocker.member)],
    'pool-exhausted': (v: Waiting & { command?: string }) => [`${waited(v)}. ${poolState(v)}`,
      v.servers === 0 ? `see the log of PgBouncer on ${v.host}`
        : `see pg_stat_activity; if PostgreSQL can take more, ${v.command === undefined ? 'enlarge the pool as docs/connect.md describes' : `run: ${v.command}`}`],
  },
});
