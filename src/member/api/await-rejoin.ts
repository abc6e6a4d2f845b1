import type { RejoinOrder, RejoinOutcome } from '../../domain/cluster/node-api.js';
import { describeError, PgcmError } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { Postgres } from '../../domain/postgres.js';
import type { Milliseconds } from '../../domain/time.js';
import { formatDuration } from '../../domain/spans.js';
import { until } from '../../util/time/until.js';

export const REJOIN_INTERVAL: Milliseconds = 250;

/** After a clean shutdown, PostgreSQL streams again within this limit. A longer start logs each look. */
const EAGER = { every: 50, limit: 2_000 } satisfies Record<string, Milliseconds>;

type OldPrimaryState =
  | { readonly kind: 'streaming' }
  | { readonly kind: 'standby' | 'primary' | 'down'; readonly problem: string };

export async function oldPrimaryState(
  postgres: Pick<Postgres, 'inspect'>,
  order: RejoinOrder,
  signal: AbortSignal,
): Promise<OldPrimaryState> {
  try {
    const { inRecovery, receiving, timeline } = await postgres.inspect(signal);
    // A standby that has diverged also receives WAL for a moment at each attempt, but never on the new timeline.
    if (inRecovery && receiving && timeline >= (order.timeline ?? 0)) return { kind: 'streaming' };
    const kind = inRecovery ? 'standby' : 'primary';
    return { kind, problem: `PostgreSQL runs as a ${kind}, and receives no WAL of the new primary` };
  } catch (error) {
    return { kind: 'down', problem: describeError(error) };
  }
}

export function rejoinTimeout({ primary, timeout }: RejoinOrder, did: string, problem: string): PgcmError {
  return new PgcmError(
    'timed-out',
    `rejoin: after ${formatDuration(timeout)} (in a switchover: rejoin-timeout), the old primary still does not stream from ${primary.name}; ${did}; last problem: ${problem}`,
  );
}

/**
 * Waits for an old primary that its control loop restarts as a standby.
 * @throws PgcmError `timed-out`
 */
export async function awaitRejoin(
  { postgres, log }: { readonly postgres: Pick<Postgres, 'inspect'>; readonly log: Log },
  order: RejoinOrder,
  signal: AbortSignal,
): Promise<RejoinOutcome> {
  let problem = '';
  const streams = async (): Promise<boolean> => {
    const state = await oldPrimaryState(postgres, order, signal);
    if (state.kind !== 'streaming') ({ problem } = state);
    return state.kind === 'streaming';
  };
  const eager = Math.min(EAGER.limit, order.timeout);
  const isBack =
    (await until(streams, { what: 'rejoin', every: EAGER.every, limit: eager }, signal)) ||
    (await until(streams, { what: 'rejoin', every: REJOIN_INTERVAL, limit: order.timeout - eager }, signal));
  if (!isBack) {
    throw rejoinTimeout(order, 'pgcm supervise starts PostgreSQL as a standby automatically', problem);
  }
  log.info(events.rejoinEnd, { primary: order.primary.name, already: false });
  return { kind: 'streaming', already: false };
}
