import type { ClusterControl } from '../../domain/cluster/cluster.js';
import type { TargetOrder, TargetState } from '../../domain/cluster/node-api.js';
import { PgcmError } from '../../domain/errors.js';
import type { Postgres } from '../../domain/postgres.js';
import type { Milliseconds } from '../../domain/time.js';
import type { Handover } from '../act/handover.js';
import { findTarget } from './move-target.js';
import { monotonic } from '../../util/time/clock.js';
import { until } from '../../util/time/until.js';

export interface TargetParts {
  readonly manager: Pick<ClusterControl, 'look'>;
  /** Only in a native cluster. */
  readonly handover?: Pick<Handover, 'untilReplayed'> | undefined;
  readonly postgres: Pick<Postgres, 'senders'>;
  readonly preference: Preference;
}

const LOCK_INTERVAL: Milliseconds = 1_000;

/** Keeps the target synchronous until its switchover ends. Otherwise a standby with a better rank would replace it. */
export class Preference {
  readonly #prefer: (member: string | undefined) => void;
  #current: object | undefined;

  /** @param prefer names the standby that should be synchronous in place of another one. Undefined ends that. */
  constructor(prefer: (member: string | undefined) => void = () => undefined) {
    this.#prefer = prefer;
  }

  /** @param stillWanted throws once the switchover has lost its lock */
  begin(member: string, stillWanted: StillWanted): void {
    const own = (this.#current = {});
    const check = (): void => {
      if (this.#current !== own) return;
      stillWanted(new AbortController().signal).then(later, () => this.#current === own && this.end());
    };
    const later = (): void => void setTimeout(check, LOCK_INTERVAL).unref();
    this.#prefer(member);
    later();
  }

  end(): void {
    this.#current = undefined;
    this.#prefer(undefined);
  }
}

type StillWanted = (signal: AbortSignal) => Promise<void>;

const POLL_INTERVAL: Milliseconds = 50;

/** Gets a standby ready to take over from this primary. See `NodeService.prepareTarget`. */
export async function prepareTarget(
  parts: TargetParts,
  { member, timeout }: TargetOrder,
  stillWanted: StillWanted,
  signal: AbortSignal,
): Promise<TargetState> {
  const { handover } = parts;
  if (handover === undefined) {
    throw new PgcmError(
      'unsupported',
      'prepare_target: only the members of a native cluster support this call',
    );
  }
  const end = monotonic() + timeout;
  // The replay comes first, so that a standby that is far behind does not replace a good one.
  if (!(await handover.untilReplayed(member, timeout, signal))) return 'replaying';
  parts.preference.begin(member, stillWanted);
  let isReady = false;
  try {
    const polling = { what: `making ${member} synchronous`, every: POLL_INTERVAL, limit: end - monotonic() };
    isReady = await until(() => isSynchronous(parts, member, signal), polling, signal);
    return isReady ? 'ready' : 'not-synchronous';
  } finally {
    if (!isReady) parts.preference.end();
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
