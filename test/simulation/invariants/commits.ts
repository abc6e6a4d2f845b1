import { nameOf } from '../clients.js';
import type { Cluster } from '../cluster.js';
import type { Installation } from '../fakes/postgres-server.js';
import type { WalRecord } from '../fakes/postgres.js';

/** A member that has lost WAL must give the others this long. */
const LEAST_WAIT = 30_000;

const has = ({ data }: Installation, commit: WalRecord): boolean =>
  data?.has(commit) === true && !data.isUnfinished;

/** Each entitled member has every acknowledged commit. If its disk has forgotten some, another member keeps them. */
export function lostCommit(cluster: Cluster): string | undefined {
  const { record, members, ledger, forgetful, world } = cluster;
  const { newest, stranded } = ledger;
  if (stranded !== undefined && !members.some((one) => has(one, stranded)))
    return `the last copy of the acknowledged commit ${nameOf(stranded)} is destroyed`;
  if (newest === undefined) return undefined;
  for (const own of members) {
    const { name } = own.host;
    if (record?.entitled.has(name) !== true || has(own, newest)) continue;
    if (own !== forgetful?.own)
      return `${name} may be promoted, but lacks the acknowledged commit ${nameOf(newest)}`;
    if (record.primary !== name || record.timeline === forgetful.timeline) continue;
    if (world.now - forgetful.since < LEAST_WAIT)
      return `${name} has taken the role without the acknowledged commit ${nameOf(newest)}, and has not waited`;
    [ledger.stranded, ledger.newest] = [newest, undefined];
  }
  return undefined;
}
