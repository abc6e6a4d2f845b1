/**
 * `bench routes`: measures how long a large number of proxies take to apply a new route (the address of the primary).
 */
import { runInLayer } from '../../playground/layer-exec.js';
import type { EtcdRole, RoutesConfig } from '../load/records.js';

export interface RoutesOptions {
  readonly proxies: number;
  readonly puts: number;
  readonly kill: EtcdRole;
  readonly idleSeconds: number;
  readonly print: (line: string) => void;
  readonly signal: AbortSignal;
}

/**
 * The program that runs the benchmark. It runs in a separate root file system, where etcd and the other test
 * dependencies are installed. The Git checkout is mounted there at /opt/pgcm.
 */
const program = '/opt/pgcm/dist/bench/inside/routes-main.js';
const smallerSizes = [10, 100];

/** Runs routes-main.js, which prints the report as the last line on standard output. @returns its exit status */
export function benchRoutes(options: RoutesOptions): Promise<number> {
  const { proxies, puts, kill, idleSeconds, print, signal } = options;
  const sizes = [...smallerSizes.filter((size) => size < proxies), proxies];
  const config: RoutesConfig = { sizes, puts, kill, idleSeconds };
  return runInLayer(['node', program, JSON.stringify(config)], {
    environment: process.env,
    log: print,
    signal,
  });
}
