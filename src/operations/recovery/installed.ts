import type { Log } from '../../domain/log.js';
import {
  adviceAfterReturn,
  describeLostCommits,
  isRecent,
  lostHost,
  type LostCommits,
  type LostHost,
} from '../../domain/replication/recovery.js';
import { createEtcd, type Etcd, type EtcdOptions } from '../../adapters/etcd/client/client.js';
import { lostCommits } from '../../adapters/etcd/stores/cluster/recovery-records.js';
import { places } from '../../setup/places.js';
import { Notices, onDisk } from './notices.js';
import { recoveryFiles } from './places.js';
import { readState } from '../../util/files/state-reader.js';
import { storedHostId } from '../../util/files/host-id.js';

/** What the commands on a host of `pgcm init` or `pgcm join` know about recoveries. */

/** @param own the state directory, if this process is a daemon */
export function installedNotices(log: Log, own?: string): Promise<Notices> {
  const folders = own === undefined ? [places.state, places.proxyState] : [own];
  const files = folders.map((folder) => recoveryFiles(folder).notice);
  return Notices.open({ files, own: own && recoveryFiles(own).notice, authorities: places.ca, log });
}

/** A client that never uses an etcd that has been replaced, and finds the new one. */
export function followingRecoveries(options: EtcdOptions, notices: Notices, log: Log): Etcd {
  const known = notices.latest.value;
  // Later, `pgcm renew` has put the members of the new etcd into the configuration.
  const first = known !== undefined && known.etcd !== '' && isRecent(known, Date.now()) ? [known.etcd] : [];
  const endpoints = [...new Set([...first, ...options.endpoints])];
  const etcd = createEtcd({ ...options, endpoints, replacements: notices }, log);
  const follow = (): void => {
    const { etcd: url = '' } = notices.latest.value ?? {};
    if (etcd.closed.aborted) return;
    if (url !== '') etcd.moveTo(url, notices.key);
    notices.latest.onNext(follow);
  };
  notices.latest.onNext(follow);
  return etcd;
}

/** What the notice says about this host, if it was declared lost. Undefined for a user who may not read its ID. */
export async function ownLoss(notices: Notices, stateDirectory: string): Promise<LostHost | undefined> {
  if (notices.latest.value === undefined) return undefined;
  const file = recoveryFiles(stateDirectory).hostId;
  const id = await onDisk(file, () => storedHostId(stateDirectory)).catch(() => undefined);
  return lostHost(notices.latest.value, id);
}

export async function installedLoss(log: Log): Promise<LostHost | undefined> {
  return ownLoss(await installedNotices(log), places.state);
}

/** Undefined until they have been counted. */
export function storedLostCommits(stateDirectory: string, name: string): Promise<LostCommits | undefined> {
  const file = recoveryFiles(stateDirectory).lostCommits;
  const doubt = `its count of them is damaged (${file})`;
  const assumed = { name, count: 0, first: undefined, last: undefined, doubt };
  const parse = (text: string): LostCommits => lostCommits.parse(Buffer.from(text), file);
  return onDisk(file, () => readState(file, 'lost-commits.json', parse, assumed));
}

export const declaredLost = (name: string): string =>
  `the cluster was recovered without ${name}, so pgcm does not run PostgreSQL here`;

/** Undefined unless this host was declared lost. */
export async function lostHostText(log: Log): Promise<string | undefined> {
  const lost = await installedLoss(log);
  if (lost === undefined) return undefined;
  const found = await storedLostCommits(places.state, lost.name);
  return found === undefined
    ? `${declaredLost(lost.name)}. To see which of its commits the cluster lacks, run: pgcm salvage`
    : `${declaredLost(lost.name)}. ${describeLostCommits(found)}. ${adviceAfterReturn(found)}`;
}
