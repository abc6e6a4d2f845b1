import { etcdConflict, howToUpdate, numberOf, type RunningEtcd } from '../../domain/checks/versions.js';
import { hasCode, PgcmError } from '../../domain/errors.js';
import { EtcdAdmin, type EtcdMember } from '../../adapters/etcd/admin.js';
import type { Etcd } from '../../adapters/etcd/client/client.js';
import type { InitOptions } from '../init/init-options.js';
import { etcdBinaries, etcdOfHost, useEtcd } from './binary.js';
import { UNIT, withEtcd } from '../programs/etcd.js';
import { platform } from '../../util/this-platform.js';

/** Which etcd a host may start beside the members that run. */

type Access = Pick<InitOptions, 'system' | 'log' | 'signal'>;

/** Leaves out a member that does not answer. */
async function runningVersions(
  members: readonly EtcdMember[],
  given: Access,
): Promise<readonly RunningEtcd[]> {
  const ask = async ({ id, name, clientUrls }: EtcdMember): Promise<readonly RunningEtcd[]> => {
    if (clientUrls.length === 0) return [];
    const answer = await withEtcd(clientUrls, { ...given, externalEtcd: undefined }, (etcd) =>
      new EtcdAdmin(etcd).version(given.signal),
    ).catch((error: unknown) => {
      if (!hasCode(error, 'unavailable', 'timed-out')) throw error;
    });
    return answer?.id === id ? [{ name, version: answer.version }] : [];
  };
  return (await Promise.all(members.map(ask))).flat();
}

/**
 * For a host that is about to become a member: chooses its newest etcd that fits the others.
 * @throws PgcmError `refused` if none does
 */
export async function chooseEtcdBeside(
  members: readonly EtcdMember[],
  given: Access & Pick<InitOptions, 'host'>,
): Promise<void> {
  const { system, host } = given;
  const [running, binaries] = await Promise.all([runningVersions(members, given), etcdBinaries(system)]);
  const fitting = binaries.find(({ version }) => etcdConflict(version, running) === undefined);
  if (fitting !== undefined) return useEtcd(system, fitting);
  const why = [...new Set(binaries.map(({ version }) => etcdConflict(version, running)))].join(', and ');
  throw new PgcmError(
    'refused',
    `cannot add ${host.name} to etcd: ${why || 'it has no etcd'}. Update the older one, by one minor version at a time. ${howToUpdate('etcd', platform)}`,
  );
}

/**
 * Lets this host's member start next with the newest etcd that the running members allow. It restarts nothing.
 * @returns what the administrator should read, or undefined if the host has no newer etcd
 */
export async function upgradeEtcd(etcd: Etcd, given: Access): Promise<string | undefined> {
  const { system, signal } = given;
  const present = (await etcdOfHost(system))?.version ?? '0';
  const newer = (await etcdBinaries(system)).filter(({ version }) => numberOf(version) > numberOf(present));
  const [newest] = newer;
  if (newest === undefined) return undefined;
  const members = (await new EtcdAdmin(etcd).members(signal)).filter(({ name }) => name !== '');
  const running = await runningVersions(members, given);
  const silent = members.map(({ name }) => name).filter((name) => !running.some((one) => one.name === name));
  const stays = `etcd on this host stays at ${present}`;
  if (silent.length > 0)
    return `${stays}, because etcd on ${silent.join(', ')} does not tell its version. Run there: systemctl start ${UNIT}. Then run this command again`;
  const fitting = newer.find(({ version }) => etcdConflict(version, running) === undefined);
  if (fitting === undefined)
    return `${stays}, because ${etcdConflict(newest.version, running)}. Install a release in between as /usr/local/bin/etcd on each member, and run: pgcm update-setup; pgcm restart --pending`;
  await useEtcd(system, fitting);
  return `etcd on this host goes from ${present} to ${fitting.version} at its next start. When all hosts are updated, run: pgcm restart --pending`;
}
