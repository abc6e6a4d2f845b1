// A disk that loses flushed WAL.
import type { Cluster } from './cluster.js';
import type { Installation } from './fakes/postgres-server.js';

/**
 * Stops the member, which returns with only the first `kept` records of its WAL. Only one disk is bad at a time, and
 * another entitled member must have the commits.
 * @returns false if that rules the fault out
 */
export function forget(cluster: Cluster, own: Installation, how: 'crash' | 'power', kept: number): boolean {
  const { record, world } = cluster;
  const { host, data, postmaster } = own;
  const hasCopy = [...(record?.entitled.keys() ?? [])].some((name) => name !== host.name);
  // A confirmation that is on its way to etcd would make this disk the only one.
  if (cluster.forgetful !== undefined || !hasCopy || record?.claim !== undefined) return false;
  if (data === undefined || postmaster?.state !== 'running') return false;
  if (how === 'power') host.powerOff();
  else postmaster.process.kill();
  data.wal = data.wal.slice(0, Math.max(1, Math.floor(kept)));
  cluster.forgetful = { own, since: world.now, timeline: record?.timeline };
  return true;
}
