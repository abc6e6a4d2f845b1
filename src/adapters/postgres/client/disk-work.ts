import type { Limit } from '../../../domain/time.js';
import { childrenOf, effortOf, statOf } from '../../../util/effort.js';
import type { Advancing } from '../../../util/time/advancing.js';
import { multipliedBy } from '../../../util/time/limits.js';
import { activityOf } from '../process/processes.js';

/** The statements that sync files. They are recognised here, so that no caller can give them a deadline by mistake. */
const SYNCS_FILES =
  /^\s*(ALTER SYSTEM|CHECKPOINT)\b|\bpg_(create_physical_replication_slot|drop_replication_slot|switch_wal)\(/;

/** A statement that needs only a few flushes may stand still for this many timeouts of a query. */
const STALL_TIMEOUTS = 5;

export function syncsFiles(sql: string): boolean {
  return SYNCS_FILES.test(sql);
}

/**
 * How to watch a statement of a backend on this host.
 * @returns undefined if this process may not see the backend
 */
export function progressOf(
  backend: number,
  sql: string,
  timeout: Limit,
): Pick<Advancing, 'gauge' | 'stall'> | undefined {
  if (activityOf(backend)?.title.startsWith('postgres: ') !== true) return undefined;
  if (!/^\s*CHECKPOINT\b/.test(sql))
    return {
      gauge: effortOf(() => [backend]),
      stall: multipliedBy(timeout, STALL_TIMEOUTS),
    };
  return { gauge: effortOf(workersOf(Number(statOf(backend)?.[1]), ['checkpointer'])) };
}

/** Finds these background processes of a postmaster. It searches only once, because a server has thousands of others. */
export function workersOf(
  postmaster: number,
  kinds: readonly ('checkpointer' | 'startup')[],
): () => readonly number[] {
  // The title may begin with cluster_name.
  const title = new RegExp(`^postgres: (.*: )?(${kinds.join('|')})\\b`);
  let found: readonly number[] = [];
  return () => {
    if (found.length === 0)
      found = childrenOf(postmaster).filter((pid) => title.test(activityOf(pid)?.title ?? ''));
    return found;
  };
}
