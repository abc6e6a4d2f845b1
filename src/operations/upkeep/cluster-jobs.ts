import { advanced, awaited, stageOf, type CaChange } from '../../domain/operations/upkeep.js';
import { EtcdBackupStore } from '../../adapters/etcd/stores/operations/backup-store.js';
import { sealStoredSpecs } from '../../adapters/etcd/stores/operations/spec-seal.js';
import { EtcdCertificateStore } from '../../adapters/etcd/stores/hosts/certificate-store.js';
import { EtcdHostReports } from '../../adapters/etcd/stores/hosts/host-reports.js';
import { completeAppUsers } from '../../setup/etcd/users.js';
import { repositoryKeys } from '../../setup/certificates/repository-keys.js';
import { hostStore, readRoster, type EtcdAccess } from '../../setup/programs/roster.js';
import type { ThisHost } from './this-host.js';
import { reportName } from '../../setup/join/app-names.js';
import { lostHostsAtRisk } from './lost-hosts.js';

/** The names of all hosts of the cluster, also those that are still joining. */
export async function allHosts(access: EtcdAccess, signal: AbortSignal): Promise<readonly string[]> {
  const { databaseHosts, apps } = await readRoster(access, await hostStore(access).read(signal), signal);
  return [...new Set([...databaseHosts, ...apps.map(reportName)])].sort();
}

/** What any database host does for the whole cluster. Several may do it at once. */
export async function doClusterJobs(host: ThisHost, change: CaChange | undefined): Promise<void> {
  const { etcd, isExternalEtcd, say, signal } = host;
  if (!isExternalEtcd) await completeAppUsers(host, signal);
  await new EtcdBackupStore(etcd, repositoryKeys).sealRepositories(signal);
  await sealStoredSpecs(etcd, await repositoryKeys(), signal);
  if (change === undefined || change.phase === 'done') return;
  const [hosts, reports] = [await allHosts(host, signal), await new EtcdHostReports(etcd).list(signal)];
  if (awaited(change, hosts, reports).length > 0) return;
  // The cluster was recovered meanwhile. `pgcm certificates replace-ca` asks the administrator.
  if ((await lostHostsAtRisk(host, change)).length > 0) return;
  say(`all hosts have completed the phase "${change.phase}" of the replacement of the CA`);
  await new EtcdCertificateStore(etcd).updateCaChange(
    (now) => (now !== undefined && stageOf(now) === stageOf(change) ? advanced(now) : undefined),
    signal,
  );
}
