import type { OpenTransaction, PostgresInspection } from '../../domain/checks/inspection.js';
import { describeBackend } from '../../domain/checks/open-transaction.js';
import { quoteStatement } from '../../domain/checks/statements.js';
import type { Limit, Milliseconds } from '../../domain/time.js';
import { formatDuration } from '../../domain/spans.js';
import { formatSize } from '../../util/text/sizes.js';
import { primaryNode, valueOf, type Facts } from '../observe.js';
import { sessionPids } from './endpoints.js';
import { finding, notice, type Finding } from '../../domain/checks/finding.js';
import { spanOf } from '../../util/time/limits.js';

export interface BlockerOptions {
  /** How long pgcm waits for long transactions to end before it pauses the clients. */
  readonly quietTimeout: Milliseconds;
  readonly pauseTimeout: Limit;
  /**
   * Before it pauses the clients, pgcm terminates transactions that are at least this old. If this option is undefined,
   * pgcm terminates none.
   */
  readonly terminateBlockers: Milliseconds | undefined;
}

/**
 * A session that is `idle in transaction` is reported once its transaction is this old, because the client might leave
 * the transaction open for much longer.
 */
const MAX_IDLE_AGE: Milliseconds = 1_000;

/** Reports long transactions on the primary. PgBouncer's PAUSE would have to wait until they end. */
export function blockerFindings(facts: Facts, options: BlockerOptions): readonly Finding[] {
  const primary = primaryNode(facts);
  const postgres = (primary && valueOf(primary.inspection))?.postgres;
  if (primary === undefined || postgres === undefined) return [];
  return [
    ...withoutRole(postgres, primary.name),
    ...blockersAmong(
      postgres.transactions,
      options,
      primary.name,
      sessionPids(valueOf(facts.proxies)?.proxies ?? []),
    ),
  ];
}

/**
 * The largest shutdown checkpoint, in bytes, that a switchover accepts without --force. This limit applies if pgcm
 * cannot log in to PostgreSQL, and so cannot run CHECKPOINT before the pause. Clients then wait while the shutdown
 * checkpoint writes all dirty pages.
 *
 * To estimate the size of that checkpoint, pgcm uses the amount of WAL that the primary writes in five minutes.
 *
 * The limit is 1 GB because most clients tolerate the time that it takes to write this much: we measured 1.4 s on a
 * fast disk, and a slow disk needs about ten seconds.
 */
const LONG_CHECKPOINT = 1_024 ** 3;

function withoutRole(
  { withoutRole: why, writtenLately, accessCause }: PostgresInspection,
  node: string,
): readonly Finding[] {
  if (why === undefined || accessCause !== undefined) return [];
  const size =
    writtenLately === undefined
      ? ''
      : `, up to ${formatSize(Math.ceil(writtenLately / MEGABYTE) * MEGABYTE)}`;
  const text =
    `pgcm cannot query PostgreSQL on this member (${why}). So pgcm does not see open transactions, and cannot run ` +
    'CHECKPOINT before the pause. In a switchover, clients wait until the old primary has written its ' +
    `changed pages${size}. pgcm also cannot warn of logical slots and unlogged tables, which a switchover loses`;
  const wayOut =
    'create a PostgreSQL role for pgcm as described in docs/manual-setup.md, and set postgres-password-file for supervise';
  const weigh = (writtenLately ?? 0) > LONG_CHECKPOINT ? finding : notice;
  return [weigh('no-role', node, text, wayOut)];
}

const MEGABYTE = 1_024 ** 2;

/**
 * A transaction that is older than the time that pgcm would wait for it is not expected to end, and needs --force.
 * @param sessions the backends of the session endpoints. Their transactions never prevent a switchover.
 */
export function blockersAmong(
  transactions: readonly OpenTransaction[],
  { quietTimeout, pauseTimeout, terminateBlockers }: BlockerOptions,
  node: string,
  sessions: ReadonlySet<number>,
): readonly Finding[] {
  return transactions.flatMap((transaction) => {
    const { age, state, pid } = transaction;
    const what = describeTransaction(transaction);
    if (terminateBlockers !== undefined && age >= terminateBlockers) {
      return [notice('blocker', node, `${what}: pgcm will end this transaction before the pause`, '')];
    }
    const idle =
      state.startsWith('idle in transaction') && age >= Math.min(MAX_IDLE_AGE, spanOf(pauseTimeout));
    if (!idle && age < spanOf(pauseTimeout)) return [];
    if (sessions.has(pid)) {
      const text = `${what}: the switchover will wait at most ${formatDuration(quietTimeout)} for this session, and then abort its transaction`;
      return [notice('blocker', node, text, 'to wait longer, raise --quiet-timeout')];
    }
    if (age < Math.max(quietTimeout, spanOf(pauseTimeout))) {
      return [notice('blocker', node, `${what}: the switchover will wait for this transaction`, '')];
    }
    const text = `${what}: the pause would wait for this transaction, for at most pause-timeout (${formatDuration(spanOf(pauseTimeout))})`;
    const wayOut = `wait until the transaction ends, or end it with pg_terminate_backend(${pid}), or use --terminate-blockers`;
    return [finding('blocker', node, text, wayOut)];
  });
}

/** A stored text keeps all of this but the statement: see `withoutStatements`. */
export function describeTransaction(transaction: OpenTransaction): string {
  const { age, state, query } = transaction;
  return `${describeBackend(transaction)} has had a transaction open for ${formatDuration(Math.round(age))}, ${state}: ${quoteStatement(query)}`;
}
