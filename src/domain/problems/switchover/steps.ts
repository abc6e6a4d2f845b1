import type { PreparationTask } from '../../cluster/preparation.js';
import { formatDuration } from '../../spans.js';
import type { Milliseconds } from '../../time.js';
import { findings } from '../catalogue.js';
import type { ForeignText } from '../problem.js';

type Failed = { readonly error: ForeignText };
type Written = { readonly megabytes: number };
type Slow = {
  readonly took: Milliseconds;
  readonly seconds: number;
  readonly option: string;
  readonly limit: Milliseconds;
};

const [COLD, LONGER] = ['the new primary may be slow at first', 'clients may wait longer'];

const preparations: Record<Exclude<PreparationTask, 'flush'>, string> = {
  'list-cache': `list the cached pages, so ${COLD}`,
  'load-cache': `load all of the primary's cached pages, so ${COLD}`,
  'fill-most': `fill the WAL segment, so ${LONGER}`,
  'ready-wal': `prepare the next WAL segments, so ${LONGER}`,
  'fill-rest': `fill the WAL segment, so ${LONGER}`,
};

const RAISE = 'raise handover-timeout';

const cutShort = (why: string): string =>
  `this member did not shut down within handover-timeout${why}, so it was stopped immediately. No commit is lost, but members may have needed a repair`;

const tooLong = (cause: string, { took, seconds, option, limit }: Slow): [string, string] => [
  `${cause} ${formatDuration(took)}, so clients could wait ${seconds}s, but ${option} is ${formatDuration(limit)}`,
  `try again when the disk is faster, or if clients can wait that long, use --${option} ${Math.ceil(1.5 * seconds)}s`,
];

/** What the steps of a switchover find on their way. */
// prettier-ignore
export const stepFinding = findings({
  'not-known': { 'move-not-forecast': ({ target, error }: Failed & { target: string }) => [`pgcm could not ask the cluster manager whether it would move the primary to ${target}: ${error.text}`] },
  'not-prepared': { 'move-not-prepared': ({ task, error }: Failed & { task: keyof typeof preparations }) => [`pgcm could not ${preparations[task]}: ${error.text}`] },
  'checkpoint-unfinished': { 'checkpoint-unfinished': ({ error }: Failed) => [`the checkpoint has not ended, so clients would wait for the rest of it: ${error.text}`, 'check its disk, and try again, or raise checkpoint-timeout'] },
  'pause-too-long': {
    'checkpoint-outlasts-pause': (slow: Slow) => tooLong('the last checkpoint took', slow),
    'flushes-outlast-pause': (slow: Slow) => tooLong('a synced write takes', slow),
  },
  'not-rehearsed': { 'move-not-verified': ({ proxies }: { proxies: readonly string[] }) => [`these proxies have not said whether their clients can use the new primary: ${proxies.slice(0, 10).join(', ')}`, 'run: pgcm status'] },
  'forced-handover': {
    'shutdown-cut': () => [cutShort(''), `see its PostgreSQL log, and if it was just slow, ${RAISE}`],
    'shutdown-cut-in-exits': () => [cutShort(', because PostgreSQL waited for its processes to exit'), `backends that have touched many buffers exit slowly. Close the connections that do not use the pooled endpoint first, give PostgreSQL huge pages, or ${RAISE}`],
    'shutdown-cut-by-slow-disk': ({ megabytes }: Written) => [cutShort(`, because its last checkpoint was slow: it wrote only ${megabytes} MB`), `check its disk, or ${RAISE}`],
    'shutdown-cut-by-writes': ({ megabytes }: Written) => [cutShort(`, because its last checkpoint had more than ${megabytes} MB to write`), `choose a time with fewer writes, or ${RAISE}`],
    'shutdown-cut-by-unlogged': ({ megabytes }: Written) => [cutShort(`, because its last checkpoint had more than ${megabytes} MB to write. Only that checkpoint writes the pages of unlogged tables`), 'a switchover empties unlogged tables anyway, so TRUNCATE the large ones first'],
  },
});
