import type { ClusterManager } from '../../domain/cluster.js';
import { PgcmError } from '../../domain/errors.js';
import type { TargetOrder, TargetState } from '../../domain/node-api.js';
import type { Postgres } from '../../domain/postgres.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/clock.js';
import { until } from '../../util/until.js';
import { findTarget } from './move-target.js';

export interface TargetParts {
  readonly manager: Pick<ClusterManager, 'look' | 'builtIn'>;
  readonly postgres: Pick<Postgres, 'senders'>;
  /** Names the standby that should become synchronous in place of another one. Undefined ends the preference. */
  readonly prefer?: (member: string | undefined) => void;
}

const POLL_INTERVAL: Milliseconds = 50;

/** Gets a standby ready to take over from this primary. See `NodeService.prepareTarget`. */
export async function prepareTarget(
  parts: TargetParts,
  { member, timeout }: TargetOrder,
  signal: AbortSignal,
): Promise<TargetState> {
  const handover = parts.manager.builtIn?.handover;
  if (handover === undefined) {
    throw new PgcmError(
      'unsupported',
      'prepare_target: only the members of a native cluster support this call',
    );
  }
  const end = monotonic() + timeout;
  // The replay comes first, so that a standby that is far behind does not replace a good one.
  if (!(await handover.untilReplayed(member, timeout, signal))) return 'replaying';
  parts.prefer?.(member);
  try {
    const polling = { what: `making ${member} synchronous`, every: POLL_INTERVAL, limit: end - monotonic() };
    return (await until(() => isSynchronous(parts, member, signal), polling, signal))
      ? 'ready'
      : 'not-synchronous';
  } finally {
    // A standby that is synchronous stays so without the preference.
    parts.prefer?.(undefined);
  }
}

async function isSynchronous(
  { manager, postgres }: TargetParts,
  member: string,
  signal: AbortSignal,
): Promise<boolean> {
  if (findTarget((await manager.look(signal)).topology, member) === undefined) return false;
  return (await postgres.senders(signal)).some(
    ({ name, syncState }) => name === member && syncState === 'sync',
  );
}
