import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { PlaygroundError } from '../errors.js';
import { packageEnvironment } from '../host-node.js';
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

/** An installation can take minutes on a busy machine. */
const patient = { timeoutMs: 10 * 60_000 };

/** Builds the Debian package, unless the previous build is still up to date. @returns the path of the package */
export async function debianPackage(): Promise<string> {
  return outputOf('scripts/run.mjs', 'package', '--no-pgbouncer');
}

export async function rpmPackage(): Promise<string> {
  return outputOf('scripts/run.mjs', 'package', '--rpm', '--no-pgbouncer');
}

/** Builds a package of PgBouncer, unless there is an earlier build. @returns the path of the package */
export async function pgbouncerPackage(variant: 'backport' | 'newest' = 'backport'): Promise<string> {
  return outputOf('scripts/package/pgbouncer/main.mjs', variant);
}

async function outputOf(script: string, ...args: readonly string[]): Promise<string> {
  const command = [join(repository, script), ...args];
  const { stdout } = await promisify(execFile)(process.execPath, command, {
    env: packageEnvironment(),
    timeout: 15 * 60_000,
  });
  return stdout.trim();
}

export interface ReadmeHostsOptions extends HostsOptions {
  /** Whether to install the package, too. */
  readonly isInstalled: boolean;
  readonly addresses?: Readonly<Record<ReadmeHost, string>>;
  /** The path of the package. The default is the package of this checkout. */
  readonly file?: string;
  /**
   * Whether to install the PgBouncer of the Debian release, although it is too old on Debian 12. The default is true if
   * `file` is given, because earlier releases of pgcm came without the backport.
   */
  readonly keepsDebiansPgbouncer?: boolean;
}

/** Boots the four hosts from the README's installation example. Each gets /root/pgcm.deb and /root/pgbouncer.deb. */
export async function bootReadmeHosts(options: ReadmeHostsOptions): Promise<Hosts> {
  const { isInstalled, keepsDebiansPgbouncer = options.file !== undefined, log = () => undefined } = options;
  const install = `apt-get install --yes ./pgcm.deb${keepsDebiansPgbouncer ? '' : ' --with-source ./pgbouncer.deb'}`;
  log('building the Debian package of pgcm');
  const file = options.file ?? (await debianPackage());
  const pgbouncer = await pgbouncerPackage();
  const hosts = await Hosts.create(options);
  try {
    for (const name of names) {
      log(`booting ${name}`);
      // Cloning pg01 is faster than installing the package again.
      const original = isInstalled && name !== 'pg01' ? 'pg01' : undefined;
      await hosts.up(name, (options.addresses ?? readmeHosts)[name], original);
      if (original !== undefined) continue;
      await hosts.copy(file, name, '/root/pgcm.deb');
      await hosts.copy(pgbouncer, name, '/root/pgbouncer.deb');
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

/** The address for one more host. @throws PlaygroundError if it cannot have this name */
export async function nextAddress(hosts: Hosts, name: string): Promise<string> {
  if (!/^[a-z][a-z0-9-]{0,14}$/.test(name))
    throw new PlaygroundError(
      `'${name}' is not a name for a host. Use up to 15 small letters, digits and -`,
      2,
    );
  const taken = await hosts.addresses();
  if (taken.has(name)) throw new PlaygroundError(`there is a host ${name} already`, 2);
  const last = Math.max(0, ...[...taken.values()].map((address) => Number(address.split('.')[3])));
  return `10.0.0.${last + 1}`;
}

/** Boots one more host, with /root/pgcm.deb and /root/pgbouncer.deb. @returns its address */
export async function addEmptyHost(hosts: Hosts, name: string): Promise<string> {
  const address = await nextAddress(hosts, name);
  const packages = { pgcm: await debianPackage(), pgbouncer: await pgbouncerPackage() };
  await hosts.up(name, address);
  for (const [one, file] of Object.entries(packages)) await hosts.copy(file, name, `/root/${one}.deb`);
  return address;
}

/** Finds the tokens in the output of `pgcm init`. Release 0.1.0 prints one token for both kinds of host, and up to 0.7.0 it is a flag. */
export function tokensIn(output: string): Readonly<Record<'database' | 'app', string>> {
  const joins = [...output.matchAll(/(?:echo (?=\S+ \| pgcm join )|pgcm join .*--token )(\S+).*/g)];
  const isForApp = ([line]: RegExpMatchArray): boolean => / --app\b/.test(line);
  const database = joins.find((join) => !isForApp(join))?.[1];
  if (database === undefined) throw new PlaygroundError(`pgcm init printed no token:\n${output}`);
  return { database, app: joins.find(isForApp)?.[1] ?? database };
}

/** Creates a cluster on hosts where pgcm is installed, as the README does. */
export async function createCluster(
  hosts: Hosts,
  log: (line: string) => void,
  init = 'pgcm init',
): Promise<void> {
  const run = (host: ReadmeHost, command: string): Promise<string> => {
    log(`${host}: ${command}`);
    return hosts.check(host, command, patient);
  };
  const { database, app } = tokensIn(await run('pg01', init));
  // Unlike the README's /dev/stdin, this also works with the earliest releases.
  const join = (token: string): string => `PGCM_TOKEN=${token} pgcm join pg01`;
  await Promise.all([
    run('pg02', join(database)),
    run('pg03', join(database)),
    run('app1', `${join(app)} --app`),
  ]);
  // The hosts joined in parallel, so each host knows only some of the etcd members. The systemd service pgcm-renew
  // updates each host's list of etcd members. Start that service now instead of waiting for its timer.
  await Promise.all(names.map((host) => run(host, 'systemctl start pgcm-renew')));
}

/** Switches the README's hosts off, and copies their disks to `folder`. */
export async function saveCluster(hosts: Hosts, folder: string): Promise<void> {
  // A primary that is shut down hands its role over, so all hosts lose their power at once. Their disks keep every write.
  await Promise.all(names.map((host) => hosts.kill(host)));
  for (const host of names) await hosts.save(host, join(folder, host));
}
