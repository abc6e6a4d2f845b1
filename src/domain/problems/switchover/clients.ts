import type { ClientGroup } from '../../checks/checkup.js';
import type { WalSender } from '../../checks/inspection.js';
import { describeBackend, type OpenTransaction } from '../../checks/open-transaction.js';
import { formatDuration } from '../../spans.js';
import type { Milliseconds } from '../../time.js';
import { findings } from '../catalogue.js';
import type { ForeignText } from '../problem.js';

type Limited = OpenTransaction & { readonly limit: Milliseconds };

export const describeTransaction = (open: OpenTransaction): string =>
  `${describeBackend(open)} has had a transaction open for ${formatDuration(Math.round(open.age))}, ${open.state}: ${open.query.text}`;

const INVALID = 'SELECT indexrelid::regclass FROM pg_index WHERE NOT indisvalid';

// prettier-ignore
const halfDone = {
  dump: { name: 'a dump', leaves: 'an incomplete file', remedy: 'delete the file, and dump again' },
  restore: { name: 'pg_restore', leaves: 'a part of the data', remedy: 'restore again into an empty database' },
  'create-index': { name: 'CREATE INDEX CONCURRENTLY', leaves: 'an invalid index, which slows writes and serves no query', remedy: `drop the invalid index, and create it again; to find it, run in that database: ${INVALID}` },
  reindex: { name: 'REINDEX CONCURRENTLY', leaves: 'invalid indexes, which slow writes', remedy: `drop the invalid indexes with _ccnew or _ccold in their names, and reindex again; to find them, run in that database: ${INVALID}` },
  'drop-index': { name: 'DROP INDEX CONCURRENTLY', leaves: 'an invalid index', remedy: 'drop the index again' },
  'detach-partition': { name: 'DETACH PARTITION CONCURRENTLY', leaves: 'the partition half detached', remedy: 'run in that database: ALTER TABLE ... DETACH PARTITION ... FINALIZE' },
  'drop-database': { name: 'DROP DATABASE', leaves: 'perhaps an invalid database', remedy: 'if the database is still there, drop it again' },
  procedure: { name: 'a procedure or a DO block', leaves: 'what it has committed so far', remedy: 'see how far it has come before you run it again' },
};

/** Work that no rollback undoes if it is cut off. */
export type HalfDone = keyof typeof halfDone;

const MOST_CONNECTIONS = 5;

const describeGroup = ({ pids, user, database, application, address }: ClientGroup): string =>
  `${pids.length} from ${address || 'this host'} (user ${user}, database ${database}${application && `, application ${application}`})`;

/** The transactions and connections that a switchover waits for, or ends. */
// prettier-ignore
export const clientFinding = findings({
  blocker: {
    'blocker-to-terminate': (open: OpenTransaction) => [`${describeTransaction(open)}: pgcm will terminate this transaction before the pause`],
    'blocker-in-session': (open: Limited) => [`${describeTransaction(open)}: the switchover will wait at most ${formatDuration(open.limit)} for this session, and then abort its transaction`, 'to wait longer, raise --quiet-timeout'],
    'blocker-awaited': (open: OpenTransaction) => [`${describeTransaction(open)}: the switchover will wait for this transaction`],
    'blocker-too-old': (open: Limited) => [`${describeTransaction(open)}: the pause would wait for this transaction, for at most pause-timeout (${formatDuration(open.limit)})`, `wait until the transaction ends, or run there: SELECT pg_terminate_backend(${open.pid}). Or use --terminate-blockers`],
  },
  'session-aborted': { 'session-aborted': (open: OpenTransaction & { work: HalfDone | undefined }) => [`this transaction of a session did not end in time, so the move aborts it: ${describeTransaction(open)}`, open.work === undefined ? 'repeat this work' : halfDone[open.work].remedy] },
  'half-done': { 'leaves-work-half-done': ({ work, ...backend }: Omit<OpenTransaction, 'state' | 'query'> & { work: HalfDone }) => [`${describeBackend(backend)} runs ${halfDone[work].name}. If the switchover terminates it, it leaves ${halfDone[work].leaves}`, `wait for it. Otherwise, afterwards ${halfDone[work].remedy}`] },
  'no-role': {
    'switchover-without-role': ({ error, megabytes }: { error: ForeignText; megabytes: number | undefined }) => {
      const size = megabytes === undefined ? '' : `, up to ${megabytes > 0 && megabytes % 1_024 === 0 ? `${megabytes / 1_024}GB` : `${megabytes}MB`}`;
      return [`pgcm cannot query PostgreSQL on this member (${error.text}). So pgcm does not see open transactions, and cannot run CHECKPOINT before the pause. In a switchover, clients wait until the old primary has written its changed pages${size}. pgcm also cannot warn of logical slots and unlogged tables, which a switchover loses`, 'create a PostgreSQL role for pgcm as described in docs/manual-setup.md, and set postgres-password-file for supervise'];
    },
  },
  'direct-clients': {
    'ends-direct-clients': ({ receivers, groups }: { receivers: readonly WalSender[]; groups: readonly ClientGroup[] }) => {
      const all = [...receivers.map(({ name, address }) => `the receiver ${name} from ${address ?? 'this host'}`), ...groups.map(describeGroup)];
      const more = all.length > MOST_CONNECTIONS ? `; and ${all.length - MOST_CONNECTIONS} more` : '';
      return [`a switchover terminates these connections without a pause, because they use neither the pooled nor the session endpoint: ${all.slice(0, MOST_CONNECTIONS).join('; ')}${more}`, 'afterwards, this member is a standby: connect them to the new primary, or to an endpoint as docs/connect.md describes'];
    },
  },
});
