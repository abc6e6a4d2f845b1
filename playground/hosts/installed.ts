import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { repository } from '../paths.js';
import { Hosts, type HostsOptions } from './hosts.js';

/** The hosts in the README, and their addresses. */
export const readmeHosts = {
  pg01: '10.0.0.1',
  pg02: '10.0.0.2',
  pg03: '10.0.0.3',
  app1: '10.0.0.4',
} as const;

export type ReadmeHost = keyof typeof readmeHosts;

const names = Object.keys(readmeHosts) as readonly ReadmeHost[];

const install = 'apt-get install --yes ./pgcm.deb';

/** An installation can take minutes on a busy machine. */
const patient = { timeoutMs: 10 * 60_000 };

/** Builds the Debian package, unless the previous build is still up to date. @returns the path of the package */
export async function debianPackage(): Promise<string> {
  const command = [join(repository, 'scripts/run.mjs'), 'package'];
  const { stdout } = await promisify(execFile)(process.execPath, command, { timeout: 15 * 60_000 });
  return stdout.trim();
}

/**
 * Boots the four hosts from the README's installation example. Each gets the pgcm package as /root/pgcm.deb.
 * @param options.isInstalled whether to install the package, too
 */
export async function bootReadmeHosts(options: HostsOptions & { isInstalled: boolean }): Promise<Hosts> {
  const { isInstalled, log = () => undefined } = options;
  log('building the Debian package of pgcm');
  const file = await debianPackage();
  const hosts = await Hosts.create(options);
  try {
    for (const name of names) {
      log(`booting ${name}`);
      // Cloning pg01 is faster than installing the package again.
      const original = isInstalled && name !== 'pg01' ? 'pg01' : undefined;
      await hosts.up(name, readmeHosts[name], original);
      if (original !== undefined) continue;
      await hosts.copy(file, name, '/root/pgcm.deb');
      if (!isInstalled) continue;
      log(`${name}: ${install}`);
      await hosts.check(name, install, patient);
    }
    return hosts;
  } catch (error) {
    await hosts.end();
    throw error;
  }
}

/** Creates a cluster on hosts where pgcm is installed, with the same commands as in the README. */
export async function createCluster(hosts: Hosts, log: (line: string) => void): Promise<void> {
  const run = (host: ReadmeHost, command: string): Promise<string> => {
    log(`${host}: ${command}`);
    return hosts.check(host, command, patient);
  };
  const [join = ''] = /pgcm join .*/.exec(await run('pg01', 'pgcm init')) ?? [];
  await Promise.all([run('pg02', join), run('pg03', join), run('app1', `${join} --app`)]);
  // The hosts joined in parallel, so each host knows only some of the etcd members. The systemd service pgcm-renew
  // updates each host's list of etcd members. Start that service now instead of waiting for its timer.
  await Promise.all(names.map((host) => run(host, 'systemctl start pgcm-renew')));
}
