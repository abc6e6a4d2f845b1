/** The commands for a playground of Debian hosts with systemd, on which the pgcm package can be installed. */
import { PlaygroundError } from '../errors.js';
import type { Hosts } from '../hosts/hosts.js';
import {
  addEmptyHost,
  bootReadmeHosts,
  createCluster,
  nextAddress,
  readmeHosts,
} from '../hosts/installed.js';
import { createOlderCluster } from '../hosts/postgresql.js';
import { requireDiskDevices } from '../world/losing-disk.js';
import type { Arguments } from './args.js';
import { enter } from './enter.js';
import { disturb } from './hardware.js';
import { addRhelHost, bootRhelHosts, imitatesRhel, installCommand, installOnRhel } from '../hosts/rhel.js';

export async function bootHosts(
  args: Arguments,
  log: (line: string) => void,
  signal: AbortSignal,
): Promise<void> {
  const isInstalled = args.hosts === 'installed';
  if (args.disks === 'losing') requireDiskDevices();
  const options = { ...args, isInstalled, log, signal };
  const hosts = await (args.rhel ? bootRhelHosts : bootReadmeHosts)(options);
  if (args.rhel && isInstalled) await installOnRhel(hosts, log);
  if (args.disks === 'losing') await hosts.useLosingDisks();
  const older = args.rhel ? '' : (process.env['PGCM_POSTGRESQL'] ?? '');
  if (isInstalled && older === '') await createCluster(hosts, log);
  else if (isInstalled) await createOlderCluster(hosts, older, { environment: process.env, log, signal });
  log(`playground '${args.name}' is up`);
  const command = (rest: string): string =>
    `  npm run playground -- ${args.name === 'main' ? '' : `--name ${args.name} `}${rest}`;
  const installed = ['exec app1 pgcm status', 'exec pg01 pgcm failover', 'kill pg01'];
  const commands = isInstalled ? installed : ['exec pg01    # a shell on this host'];
  console.log(['Try:', ...[...commands, 'down'].map(command)].join('\n'));
  if (isInstalled) return;
  console.log(
    args.rhel
      ? `On a database host, begin with: ${installCommand('pg01')}`
      : 'Each host has /root/pgcm.deb and /root/pgbouncer.deb. The README shows how to install them.',
  );
}

/** @returns the exit status */
export async function obeyForHosts(hosts: Hosts, args: Arguments): Promise<number> {
  const { command, positionals } = args;
  const [host = '', ...rest] = positionals;
  switch (command) {
    case 'status':
      return printStatus(hosts);
    case 'exec':
      return enter(() => hosts.spawn(host, rest.length > 0 ? rest : ['bash', '--login']));
    case 'psql':
      return enter(() => hosts.spawn(host, ['runuser', '-u', 'postgres', '--', 'psql', ...rest]));
    case 'add':
      if (imitatesRhel(hosts)) {
        const address = await nextAddress(hosts, host);
        await addRhelHost(hosts, host, address);
        console.log(`${host} has the address ${address}. Begin there with: ${installCommand(host)}`);
        return 0;
      }
      console.log(`${host} has the address ${await addEmptyHost(hosts, host)}. The packages are in /root.`);
      if (hosts.hasLosingDisks('pg01')) await hosts.useLosingDisks();
      return 0;
    case 'kill':
    case 'start':
    case 'cut':
    case 'heal':
      await hosts[command](host);
      return 0;
    case 'disk':
    case 'drop':
    case 'pause':
    case 'resume':
      await disturb(args, () => hosts);
      return 0;
    default:
      throw new PlaygroundError(
        `'${command}' does not work in a playground started with --installed or --empty`,
        2,
      );
  }
}

/** Runs `pgcm status` on each host in turn, and prints the first non-empty output. */
async function printStatus(hosts: Hosts): Promise<number> {
  for (const host of Object.keys(readmeHosts)) {
    const { stdout } = await hosts.run(host, 'pgcm status').catch(() => ({ stdout: '' }));
    if (stdout === '') continue;
    process.stdout.write(stdout);
    return 0;
  }
  throw new PlaygroundError('could not get the output of "pgcm status" from any host');
}
