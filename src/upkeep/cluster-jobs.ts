import { advanced, awaited, stageOf, type CaChange } from '../domain/upkeep.js';
import { EtcdAdmin } from '../etcd/admin.js';
import { appHostRights } from '../etcd/rights.js';
import { EtcdBackupStore } from '../etcd/stores/backup-store.js';
import { EtcdCertificateStore } from '../etcd/stores/certificate-store.js';
import { EtcdHostReports } from '../etcd/stores/host-reports.js';
import { keys } from '../etcd/stores/keys.js';
import { scrubHistory, scrubJournal } from '../etcd/stores/scrub.js';
import { APP_ROLE } from '../setup/etcd.js';
import { repositoryKeys } from '../setup/repository-keys.js';
import { hostStore, readRoster, type EtcdAccess } from '../setup/roster.js';
import type { ThisHost } from './this-host.js';
import { reportName } from '../setup/app-names.js';

/** The names of all hosts of the cluster, also those that are still joining. */
export async function allHosts(access: EtcdAccess, signal: AbortSignal): Promise<readonly string[]> {
  const { databaseHosts, apps } = await readRoster(access, await hostStore(access).read(signal), signal);
  return [...new Set([...databaseHosts, ...apps.map(reportName)])].sort();
}

/** What any database host does for the whole cluster. Several may do it at once. */
export async function doClusterJobs(host: ThisHost, change: CaChange | undefined): Promise<void> {
  const { etcd, isExternalEtcd, say, signal } = host;
  const admin = new EtcdAdmin(etcd);
  const granted = isExternalEtcd ? [] : await admin.keysOf(APP_ROLE, signal);
  // The role of an earlier release lacks this right. One that `pgcm init` is just creating gets it before the other.
  if (!granted.includes(keys.upkeep) && granted.includes(keys.topology))
    await admin.addRole(APP_ROLE, appHostRights, '/master', signal);
  await new EtcdBackupStore(etcd, repositoryKeys).sealRepositories(signal);
  await scrubHistory(etcd, signal);
  await scrubJournal(etcd, signal);
  if (change === undefined || change.phase === 'done') return;
  const [hosts, reports] = [await allHosts(host, signal), await new EtcdHostReports(etcd).list(signal)];
  if (awaited(change, hosts, reports).length > 0) return;
  say(`all hosts have completed the phase "${change.phase}" of the replacement of the CA`);
  const isUnchanged = (now: CaChange | undefined): boolean =>
    now !== undefined && stageOf(now) === stageOf(change);
  await new EtcdCertificateStore(etcd).putCaChange(advanced(change), isUnchanged, signal);
}
