import { cpuUsage, memoryUsage } from 'node:process';
import { gauge, counter, gaugeBy, type Metric } from '../../domain/metrics.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import type { Vitals } from '../../util/tasks/vitals.js';

/** The metrics that every daemon has. */
export function processMetrics(version: string, vitals: Vitals): readonly Metric[] {
  return [
    gaugeBy('version', 'pgcm_build_info', 'Always 1. The label contains the version of pgcm.', () => [
      [version, 1],
    ]),
    gauge(
      'pgcm_process_start_timestamp_seconds',
      'The start time of the process, in seconds since 1970.',
      () => Math.round(performance.timeOrigin) / 1_000,
    ),
    gauge('pgcm_process_resident_memory_bytes', 'How much RAM the process uses.', () => memoryUsage.rss()),
    counter('pgcm_process_cpu_seconds_total', 'CPU time of the process, user and system.', () => {
      const { user, system } = cpuUsage();
      return (user + system) / 1e6;
    }),
    gaugeBy(
      'loop',
      'pgcm_loop_silence_seconds',
      'Time since each internal loop last ran. If a loop is stuck, /healthz answers 503, and systemd restarts the daemon.',
      () => vitals.silences.map(([name, ms]) => [name, ms / 1_000]),
    ),
  ];
}

export interface MetricSource {
  readonly name: string;
  /**
   * Returns the time of the last answer from the source (for example etcd or PostgreSQL), on the monotonic clock.
   * Returns undefined if the source has never answered. In `pgcm proxy`, an answer from the source `pgbouncer` counts
   * only if all PgBouncers point to the published primary.
   */
  readonly heardAt: () => Milliseconds | undefined;
}

/** The expiry times of this daemon's TLS certificates. `name` is the option that configures the certificate. */
export function certificateMetric(
  read: () => readonly { readonly name: string; readonly expires: Date | undefined }[],
): Metric {
  return gaugeBy(
    'option',
    'pgcm_certificate_expiry_timestamp_seconds',
    'The expiry time of the certificate of this daemon, in seconds since 1970.',
    () => read().map(({ name, expires }) => [name, expires && expires.getTime() / 1_000]),
  );
}

export function authorityMetric(
  read: () => readonly { readonly name: string; readonly authorityExpires?: Date | undefined }[],
): Metric {
  return gaugeBy(
    'option',
    'pgcm_ca_expiry_timestamp_seconds',
    "The expiry time of the CA that has signed this daemon's certificate, or of a CA above it, in seconds since 1970.",
    () => read().map(({ name, authorityExpires: end }) => [name, end && end.getTime() / 1_000]),
  );
}

export function sourceMetric(sources: readonly MetricSource[]): Metric {
  return gaugeBy(
    'source',
    'pgcm_source_age_seconds',
    'Time since each source, for example etcd or PostgreSQL, last answered. A source is omitted until it has ' +
      'answered. In pgcm proxy, an answer from the source "pgbouncer" counts only if all ' +
      'PgBouncers of the proxy point to the published primary.',
    () =>
      sources.map(({ name, heardAt }) => {
        const at = heardAt();
        return [name, at === undefined ? undefined : (monotonic() - at) / 1_000];
      }),
  );
}
