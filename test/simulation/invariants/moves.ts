import { proxyState } from '../../../src/adapters/etcd/stores/cluster/proxy-registry.js';
import { keys } from '../../../src/adapters/etcd/stores/keys.js';
import { pauseRequest } from '../../../src/adapters/etcd/stores/switchover/pause-requests.js';
import type { PauseRequest } from '../../../src/domain/cluster/switchover.js';
import type { Cluster } from '../cluster.js';
import type { Pooler } from '../fakes/pgbouncer.js';
import type { Process } from '../world/world.js';

export const REQUESTS_MOVE = /asking the cluster manager to move the primary/;

/** Calls `listener` with the id of each switchover that logs such a line. */
export function onSwitchoverLine({ world }: Cluster, pattern: RegExp, listener: (id: string) => void): void {
  const ids = new Map<Process, string>();
  world.onNote.add((text) => {
    const id = ids.get(world.current) ?? /: begins switchover (.+)/.exec(text)?.[1];
    if (id === undefined) return;
    ids.set(world.current, id);
    if (pattern.test(text)) listener(id);
  });
}

export function reportsPause(
  { etcd }: Cluster,
  { host }: Pooler,
  { id, attempt = 1 }: PauseRequest,
): boolean {
  const key = keys.proxies + host.name;
  const value = etcd.keys.value(key);
  const pause = value && proxyState.parse(value, key).pause;
  return pause?.kind === 'paused' && pause.request === id && (pause.attempt ?? 1) === attempt;
}

/**
 * A switchover requests its move only after all proxies have reported a pause at the same time. It cannot know what has
 * happened since.
 */
export function watchMoves(cluster: Cluster, fail: (why: string) => void): void {
  const { etcd, poolers } = cluster;
  const begunAt = new Map<string, number>();
  const paused = new Set<string>();
  let attempt: { readonly request: PauseRequest; readonly known: readonly Pooler[] } | undefined;
  const look = (): void => {
    if (attempt === undefined) return;
    const { request, known } = attempt;
    if (known.every((pooler) => reportsPause(cluster, pooler, request))) paused.add(request.id);
  };
  onSwitchoverLine(cluster, /begins switchover/, (id) => begunAt.set(id, etcd.keys.revision));
  // A switchover does not wait for the proxy of a host that seems to be down.
  const awayAt = new Map<Pooler, number>();
  cluster.world.fate.every(100, () => {
    for (const pooler of poolers) {
      const { host } = pooler;
      if (cluster.hosts.some((other) => other.isUp && (!host.reaches(other) || other.delay > 0)))
        awayAt.set(pooler, etcd.keys.revision);
    }
  });
  cluster.onPut(keys.request, (value, key) => {
    const request = pauseRequest.parse(value, key);
    const isOld =
      attempt?.request.id === request.id && (request.attempt ?? 1) <= (attempt.request.attempt ?? 1);
    if (request.phase !== 'pause' || isOld) return;
    // The switchover may not have heard of a proxy that has registered after its start.
    const begun = begunAt.get(request.id) ?? 0;
    const known = poolers.filter(
      (pooler) =>
        (awayAt.get(pooler) ?? 0) < begun &&
        etcd.keys
          .range({ key: Buffer.from(keys.proxies + pooler.host.name) })
          .some((kv) => Number(kv.create_revision) <= begun),
    );
    attempt = { request, known };
    paused.delete(request.id);
    look();
  });
  cluster.onPut(keys.proxies, look);
  onSwitchoverLine(cluster, REQUESTS_MOVE, (id) => {
    if (!paused.has(id)) fail(`switchover ${id} requests its move, although not all clients are paused`);
  });
}
