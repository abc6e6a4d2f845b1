/** `bench outage`: measures how soon pgcm's etcd client recovers after all etcd members have been down. */
import { runInLayer } from '../playground/layer-exec.js';

export interface OutageConfig {
  readonly runs: number;
  /** How long etcd is down. */
  readonly seconds: number;
}

/** Runs outage-main.js, which prints the report as the last line on standard output. @returns its exit status */
export function benchOutage(
  config: OutageConfig,
  log: (line: string) => void,
  signal: AbortSignal,
): Promise<number> {
  const program = '/opt/pgcm/dist/bench/inside/outage-main.js';
  return runInLayer(['node', program, JSON.stringify(config)], { environment: process.env, log, signal });
}
