import { counterBy, gauge, gaugeBy, type Metric } from '../../../domain/metrics.js';
import { monotonic } from '../../../util/time/clock.js';
import { kindOfPause, pauseKinds, type PauseKind } from './active-pauses.js';
import type { PauseManager } from './pause-manager.js';

/** Prometheus metrics about the pausing of PgBouncer's clients. */
export function pauseMetrics(
  pauses: Pick<PauseManager, 'status' | 'begun' | 'expired' | 'endsAt'>,
): readonly Metric[] {
  const reasons = (): readonly PauseKind[] => pauses.status.value.reasons.map(kindOfPause);
  return [
    gaugeBy(
      'reason',
      'pgcm_pause_active',
      'Whether clients are paused. The label gives the reason: "request" (a switchover), "api" (a call to the failover API) or "hold" (the primary is lost).',
      () => pauseKinds.map((reason) => [reason, reasons().includes(reason)]),
    ),
    gauge(
      'pgcm_pause_remaining_seconds',
      'Time until pgcm ends the pause automatically. The metric exists only during a pause, and is +Inf if the pause has no time limit.',
      () => pauses.endsAt && Math.max(0, pauses.endsAt - monotonic()) / 1_000,
    ),
    gauge(
      'pgcm_pause_clients_waiting',
      'How many clients are waiting in the current pause, as last reported by PgBouncer.',
      () => pauses.status.value.clientsWaiting,
    ),
    gauge(
      'pgcm_pause_longest_wait_seconds',
      'The longest wait of a client in the current or most recent pause.',
      () => pauses.status.value.longestWait / 1_000,
    ),
    counterBy('reason', 'pgcm_pauses_total', 'How often clients were paused, by reason.', () => pauses.begun),
    counterBy(
      'reason',
      'pgcm_pauses_expired_total',
      'Number of pauses that timed out. The label says why the clients were paused.',
      () => pauses.expired,
    ),
  ];
}
