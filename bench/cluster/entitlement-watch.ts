/** Records when the entitlement record changes. It lists the members that may be promoted. */
import type { Playground } from '../../playground/client.js';
import { parseObject } from '../../playground/clusters/kind.js';
import { onLine } from '../../playground/lines.js';
import { machineClock } from '../common/clock.js';

/** One version of the record. */
export interface Entitled {
  /** When etcd announced this version. */
  readonly at: number;
  readonly primary: string;
  readonly standbys: readonly string[];
}

export interface EntitlementWatch {
  readonly versions: readonly Entitled[];
  stop(): void;
}

export async function watchEntitlement(playground: Playground): Promise<EntitlementWatch> {
  const argv = [...playground.etcdctl(await playground.hosts('postgres')), 'watch', '/pgcm/entitlement'];
  const child = await playground.spawn('client01', argv, { stdio: ['ignore', 'pipe', 'inherit'] });
  const versions: Entitled[] = [];
  if (child.stdout !== null)
    onLine(child.stdout, (line) => versions.push(...readEntitled(line, machineClock())));
  return { versions, stop: () => void child.kill('SIGKILL') };
}

/** Returns nothing for the other lines that etcdctl prints: the kind of the change, and the key. */
export function readEntitled(line: string, at: number): Entitled[] {
  const { primary, entitled } = parseObject(line) ?? {};
  if (typeof primary !== 'string' || typeof entitled !== 'object' || entitled === null) return [];
  return [{ at, primary, standbys: Object.keys(entitled).filter((name) => name !== primary) }];
}
