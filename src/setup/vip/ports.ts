import { existsSync } from 'node:fs';
import { readTomlFile } from '../../config/files.js';
import { places, ports } from '../places.js';
import type { VipPlan } from './keepalived.js';

/** The ports of the PgBouncers of this host, according to config.toml. */
export async function localPorts(signal: AbortSignal): Promise<Pick<VipPlan, 'pooledPort' | 'otherPorts'>> {
  const table = existsSync(places.config) ? (await readTomlFile(places.config, signal)).table : {};
  const [pooled = ports.bouncer] = JSON.stringify(table['pgbouncer-port'] ?? []).match(/\d+/) ?? [];
  const others = ['pgbouncer-session-port', 'pgbouncer-read-only-port'].map((name) => Number(table[name]));
  return { pooledPort: Number(pooled), otherPorts: others.filter((port) => port > 0) };
}
