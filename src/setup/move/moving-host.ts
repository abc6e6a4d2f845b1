import { hostname } from 'node:os';
import { dirname } from 'node:path';
import { pid as ownPid } from 'node:process';
import { z } from 'zod';
import { PgcmError } from '../../domain/errors.js';
import { addressesOf } from '../host.js';
import type { FormerCluster, FormerManager, ManagerLaunch } from '../../domain/move/former-manager.js';
import { places } from '../places.js';
import { parseStored, withFormat } from '../stored-file.js';
import type { System } from '../system.js';
import { COPY_ENDING } from '../takeover/copies.js';
import { processesOf } from '../takeover/other-managers.js';
import { mainPid } from '../update/running-bouncer.js';

const path = z.string().startsWith('/');
const values = z.record(z.string(), z.string());

/** What a host can find out only while the former manager runs. It is stored before the first change. */
const movingHost = z.looseObject({
  name: z.string(),
  address: z.string(),
  /** The systemd unit of the former manager. */
  unit: z.string().regex(/^[\w:.@\\-]+\.service$/),
  launch: z.looseObject({ program: z.string(), configFile: path, folder: path, environment: values }),
  /** The options for pgcm's etcd, as flags. */
  etcd: values,
  /** The values that postgresql.auto.conf had for the settings that pgcm overrides. */
  settings: values,
  /** Whether the site's PgBouncer was running. */
  ranBouncer: z.boolean().optional(),
  /** The certificate of the CA that the site had put in place. */
  authority: z.string().optional(),
});

export type MovingHost = z.infer<typeof movingHost>;

export async function readMovingHost(system: Pick<System, 'read'>): Promise<MovingHost | undefined> {
  const text = await system.read(places.movingIn);
  return text === undefined ? undefined : parseStored(movingHost, text, places.movingIn);
}

export async function writeMovingHost(system: System, host: MovingHost): Promise<void> {
  const text = `${JSON.stringify(withFormat(host), undefined, 2)}\n`;
  await system.write(places.movingIn, text, { owner: 'root:root', mode: 0o600 });
  await system.run('sync', ['--', dirname(places.movingIn), '/etc']);
}

export const setAside = ({ configFile }: ManagerLaunch): string => configFile + COPY_ENDING;

/** The launch with the present place of its configuration file. */
export async function launchNow(system: System, { launch }: MovingHost): Promise<ManagerLaunch> {
  return (await system.exists(launch.configFile)) ? launch : { ...launch, configFile: setAside(launch) };
}

const refused = (text: string): PgcmError =>
  new PgcmError('refused', `pgcm has changed nothing, because ${text}`);

/**
 * Finds the running manager. Only the main process of a service counts: pgcm must keep it from starting at boot, and runs
 * its interpreter as the user postgres.
 * @throws PgcmError `refused`
 */
export async function findMovingHost(
  system: System,
  manager: FormerManager,
  etcd: MovingHost['etcd'],
): Promise<MovingHost> {
  const [found, ...others] = await processesOf(ownPid, manager.programs);
  if (found === undefined)
    throw refused(`${manager.name} does not run on ${hostname()}. See ${manager.page}`);
  if (others.length > 0) {
    const pids = [found, ...others].map(({ pid }) => pid).join(', ');
    throw refused(
      `${manager.name} runs several times on ${hostname()} (processes ${pids}), and pgcm runs one server on a host`,
    );
  }
  const group = (await system.read(`/proc/${found.pid}/cgroup`)) ?? '';
  const unit = /\/system\.slice\/(?:.*\/)?([^/\n]+\.service)$/m.exec(group)?.[1];
  const user = await system.run('stat', ['--format=%U', `/proc/${found.pid}`]);
  if (unit === undefined || user !== 'postgres' || (await mainPid(system, unit)) !== found.pid) {
    throw refused(
      `${manager.name} (process ${found.pid} on ${hostname()}) is not the main process of a systemd service with User=postgres. ` +
        'So pgcm cannot keep it from starting again',
    );
  }
  const launch = manager.launchOf(found);
  const cluster = await manager.look(system, launch);
  return {
    name: cluster.self,
    address: await addressOf(cluster),
    unit,
    launch: { ...launch },
    etcd,
    settings: {},
  };
}

/** The proxies already use this address. */
async function addressOf({ self, members }: FormerCluster): Promise<string> {
  const host = members.find(({ name }) => name === self)?.host;
  if (host === undefined)
    throw refused(`${self} is not among the members of its cluster. Wait until it is, and try again`);
  const [address] = await addressesOf(host).catch(() => []);
  if (address !== undefined && !address.startsWith('127.') && address !== '::1') return address;
  throw refused(
    `${self} announces itself as ${host}, which is no address that other hosts can reach. Let it announce one`,
  );
}
