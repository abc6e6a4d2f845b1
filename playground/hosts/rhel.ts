/**
 * Hosts that imitate Rocky Linux with the PostgreSQL project's packages. They have those packages' layout, rpm and
 * firewalld, and none of Debian's tools. Their programs are Debian's, and they have neither dnf nor SELinux.
 */
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { repository } from '../paths.js';
import { Hosts, type HostsOptions } from './hosts.js';
import { readmeHosts, rpmPackage } from './installed.js';

/** All hosts see this folder. */
export const RPMS = '/mnt/shared/rpms';
export const SCRIPTS = '/root/rhel';

/** The hosts get their PostgreSQL from this release of Debian. */
const release = 'trixie';
export const RHEL_POSTGRES = '17';

const preinstalled = {
  name: 'rhel',
  packages: [
    ...['rpm', 'postgresql', 'pgbouncer', 'pgbackrest', 'bubblewrap', 'nftables', 'logrotate', 'openssl'],
    ...['ca-certificates', 'firewalld'],
  ],
};

const patient = { timeoutMs: 10 * 60_000 };

const OPEN_PORTS = `for when in '' --permanent; do firewall-cmd $when --add-port={5432,6432-6434,2379,2380,8080,8631}/tcp; done`;

/** What `dnf install` would do on that host. */
export const installCommand = (host: string): string =>
  host.startsWith('app')
    ? `rpm --install ${RPMS}/{pgcm,pgbouncer}.rpm`
    : `rpm --install ${RPMS}/{pgcm,pgbouncer,pgbackrest,postgresql${RHEL_POSTGRES}-server}.rpm`;

export const imitatesRhel = ({ world, paths }: Hosts): boolean =>
  existsSync(`/proc/${world}/root${paths.world}/shared/rpms`);

/** Boots the hosts of the README, with nothing installed. */
export async function bootRhelHosts(options: HostsOptions): Promise<Hosts> {
  const { log = () => undefined } = options;
  log('building the RPM of pgcm');
  const file = await rpmPackage();
  const hosts = await Hosts.create({ ...options, release, preinstalled });
  try {
    for (const [name, address] of Object.entries(readmeHosts)) {
      log(`booting ${name}`);
      if (name === 'pg01') await addRhelHost(hosts, name, address);
      else await hosts.up(name, address, 'pg01');
    }
    await hosts.copy(file, 'pg01', `${RPMS}/pgcm.rpm`);
    return hosts;
  } catch (error) {
    await hosts.end();
    throw error;
  }
}

export async function addRhelHost(hosts: Hosts, name: string, address: string): Promise<void> {
  await hosts.up(name, address);
  await hosts.check(name, `mkdir ${SCRIPTS}`);
  const folder = join(repository, 'playground/rhel');
  for (const file of readdirSync(folder)) await hosts.copy(join(folder, file), name, `${SCRIPTS}/${file}`);
  await hosts.check(name, `bash ${SCRIPTS}/imitate.sh`, patient);
}

/** Installs the packages on the README's hosts, and opens the ports of the database hosts. */
export async function installOnRhel(hosts: Hosts, log: (line: string) => void): Promise<void> {
  const install = async (name: string): Promise<void> => {
    for (const command of [installCommand(name), ...(name === 'app1' ? [] : [OPEN_PORTS])]) {
      log(`${name}: ${command}`);
      await hosts.check(name, command, patient);
    }
  };
  await Promise.all(Object.keys(readmeHosts).map(install));
}
