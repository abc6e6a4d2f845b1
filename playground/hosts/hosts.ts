import { spawn, type ChildProcess } from 'node:child_process';
import { existsSync } from 'node:fs';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { PlaygroundError } from '../errors.js';
import { run, runChecked, toolEnvironment, type RunResult } from '../exec.js';
import type { DiskHealth, DiskName, Hardware } from '../hardware.js';
import { firstLine } from '../lines.js';
import { cacheRoot, makePrivate, playgroundPaths, script, type PlaygroundPaths } from '../paths.js';
import { findWorld } from '../processes.js';
import { chooseRelease } from '../release.js';
import { endWorld } from '../world-process.js';
import { LosingDisks, requireDiskDevices, type LosingDiskPlan } from '../world/losing-disk.js';
import { ensureBuild, type Preinstalled } from './build.js';
import { newCgroup } from './cgroup.js';

export interface HostsOptions {
  /** The name of this set of hosts. Sets with different names can exist at the same time. */
  readonly name: string;
  /** Code name of the Debian release. The default is the value of PGCM_RELEASE, or the release of this machine. */
  readonly release?: string | undefined;
  readonly preinstalled?: Preinstalled;
  /** Whether the hosts' files are on this machine's disk, and not in memory. */
  readonly isOnDisk?: boolean;
  readonly environment?: NodeJS.ProcessEnv;
  readonly log?: (line: string) => void;
  readonly signal?: AbortSignal;
}

export interface CommandOptions {
  /** After this time, the command is killed. The default is one minute. */
  readonly timeoutMs?: number;
  readonly input?: string;
  readonly signal?: AbortSignal;
}

const firstProgram = 'hosts-init.sh';
const defaultTimeoutMs = 60_000;
/** For a boot from slow disks. */
const patientMs = 5 * 60_000;

/** The images are sparse. */
const diskPlans: readonly LosingDiskPlan[] = [
  { name: 'state', mebibytes: 4_096, folders: ['etc', 'var/lib', 'var/log'] },
  { name: 'data', mebibytes: 8_192, folders: ['var/lib/postgresql'] },
];

/**
 * A set of simulated hosts on a private network, each a fresh Debian system with systemd. PostgreSQL is not installed
 * on them. They have no internet access, but `apt install` works for the packages that build.ts lists.
 */
export class Hosts implements Hardware {
  private constructor(
    readonly paths: PlaygroundPaths,
    /** The PID of the playground's init process, as seen from outside its PID namespace. */
    readonly world: number,
  ) {}

  /** Creates the network, without any host. */
  static async create(options: HostsOptions): Promise<Hosts> {
    const { name, environment = process.env, log = () => undefined } = options;
    const { signal = new AbortController().signal } = options;
    const paths = playgroundPaths(name, environment);
    if (existsSync(paths.directory)) {
      throw new PlaygroundError(
        `'${name}' exists already. Remove it first: npm run playground -- --name ${name} down`,
      );
    }
    makePrivate(paths.logs);
    try {
      const release = chooseRelease(options.release, environment);
      const build = await ensureBuild({
        release,
        preinstalled: options.preinstalled,
        environment,
        paths,
        log,
        signal,
      });
      await startFirstProcess(paths, build, options.isOnDisk === true ? cacheRoot(environment) : '');
      return Hosts.attach(name, environment);
    } catch (error) {
      await endWorld(paths);
      throw error;
    }
  }

  /** Connects to hosts that another process has created. */
  static attach(name: string, environment: NodeJS.ProcessEnv = process.env): Hosts {
    const found = Hosts.find(name, environment);
    if (found === undefined) throw new PlaygroundError(`there is no set of hosts named '${name}'`);
    return found;
  }

  static find(name: string, environment: NodeJS.ProcessEnv = process.env): Hosts | undefined {
    const paths = playgroundPaths(name, environment);
    const world = findWorld(paths, firstProgram);
    return world === undefined ? undefined : new Hosts(paths, world);
  }

  /**
   * Creates a host, and waits until it has booted. The address must be in the network 10.0.0.0/24 or fd7c::/64.
   * If `original` names an existing host, that host is cloned. Otherwise, the new host is a fresh Debian installation.
   */
  async up(host: string, address: string, original?: string): Promise<void> {
    await this.control(host, 'create', address, ...(original === undefined ? [] : [original]));
  }

  /** The address of each host, also of those that are off. */
  async addresses(): Promise<ReadonlyMap<string, string>> {
    const text = await readFile(`/proc/${this.world}/root${this.paths.world}/hosts`, 'utf8');
    return new Map(
      [...text.matchAll(/^((?:10\.|fd7c:)\S+) (\S+)$/gm)].map(([, address = '', name = '']) => [
        name,
        address,
      ]),
    );
  }

  /** Copies the disk of a host that is off to a new folder of this machine. The folder must not be below /run. */
  async save(host: string, disk: string): Promise<void> {
    await this.control(host, 'save', disk);
  }

  /** Takes a snapshot of /etc and /var/lib of a running host: the data of PostgreSQL, of etcd and of pgcm. */
  async snapshot(host: string): Promise<void> {
    await this.control(host, 'snapshot');
  }

  /** Takes a host that is off back to its snapshot. */
  async revert(host: string): Promise<void> {
    await this.control(host, 'revert');
  }

  /** Like up(), but with a copy of a disk that save() has made, from hosts with the same release and packages. */
  async load(host: string, address: string, disk: string): Promise<void> {
    await this.loadOnly(host, address, disk);
    await this.start(host);
  }

  /** Like `load`, but the host stays off. */
  async loadOnly(host: string, address: string, disk: string): Promise<void> {
    // The disk has about a gigabyte, and may have left the page cache.
    await runChecked('nsenter', this.entrance(host, 'load', address, disk), { timeoutMs: 5 * 60_000 });
  }

  /** Runs a command in a shell on the host, as root. */
  async run(host: string, command: string, options: CommandOptions = {}): Promise<RunResult> {
    const timeoutMs = options.timeoutMs ?? defaultTimeoutMs;
    // A timeout kills only nsenter, not the command on the host. So tell systemd on the host to stop the command after
    // the same time.
    const limit = `--property=RuntimeMaxSec=${Math.ceil(timeoutMs / 1000)}`;
    const args = this.entrance(host, 'run', '--pipe', '--wait', limit, ...shell(command));
    return run('nsenter', args, { ...options, timeoutMs });
  }

  /** Like run(), but returns only stdout, and throws an error if the command fails. */
  async check(host: string, command: string, options?: CommandOptions): Promise<string> {
    const { status, stdout, stderr } = await this.run(host, command, options);
    if (status === 0) return stdout;
    throw new PlaygroundError(`${host}: '${command}' exited with status ${status}:\n${stdout}${stderr}`);
  }

  /** Starts a command on the host, attached to this process's terminal. */
  spawn(host: string, argv: readonly string[]): ChildProcess {
    const stream = process.stdin.isTTY && process.stdout.isTTY ? '--pty' : '--pipe';
    const args = this.entrance(host, 'run', stream, '--wait', ...argv.map(withoutVariables));
    return spawn('nsenter', args, { stdio: 'inherit' });
  }

  /** Starts a command on the host, with pipes for its input and output. */
  spawnPiped(host: string, argv: readonly string[]): ChildProcess {
    return spawn('nsenter', this.entrance(host, 'run', '--pipe', '--wait', ...argv.map(withoutVariables)));
  }

  /** Copies a local file to the simulated host. */
  async copy(file: string, host: string, path: string): Promise<void> {
    await this.control(host, 'copy', file, path);
  }

  /** Copies a file of the simulated host to this machine. */
  async fetch(host: string, path: string, file: string): Promise<void> {
    await this.control(host, 'fetch', path, file);
  }

  /** Simulates a power loss by killing all processes of the host. */
  async kill(host: string): Promise<void> {
    await this.control(host, 'kill');
  }

  /** Shuts the host down cleanly. */
  async off(host: string): Promise<void> {
    await this.control(host, 'off');
  }

  /** Deletes the disk of a host that is off. All disks share one file system in memory. */
  async discard(host: string): Promise<void> {
    await this.control(host, 'discard');
  }

  /** Boots a powered-off host from its existing disk. */
  async start(host: string): Promise<void> {
    await runChecked('nsenter', this.entrance(host, 'start'), { timeoutMs: patientMs });
  }

  /** Tells the host to reboot, and waits until it has. Its shutdown may wait for other hosts. */
  async reboot(host: string, onState: (state: 'off' | 'on') => void = () => undefined): Promise<void> {
    await runChecked('nsenter', this.entrance(host, 'shut-down-for-reboot'), { timeoutMs: 30 * 60_000 });
    onState('off');
    await this.start(host);
    onState('on');
  }

  /** For `pgcm listen`. A host is a container, and cannot set this sysctl itself. It outlasts a reboot. */
  async allowNonlocalBind(host: string): Promise<void> {
    await this.control(host, 'allow-nonlocal-bind');
  }

  /** Unplugs the network cable. */
  async cut(host: string): Promise<void> {
    await this.control(host, 'cut');
  }

  /** Plugs the network cable in again. */
  async heal(host: string): Promise<void> {
    await this.control(host, 'heal');
  }

  /** Moves each host that has none yet to losing disks. These hosts must be on. They lose their power, but no data. */
  async useLosingDisks(): Promise<void> {
    requireDiskDevices();
    const names = [...(await this.addresses()).keys()].filter((host) => !this.hasLosingDisks(host));
    await Promise.all(names.map((host) => this.kill(host)));
    for (const host of names) await this.makeLosingDisks(host);
    // Together, because etcd starts only with a majority.
    await Promise.all(names.map((host) => this.start(host)));
  }

  /** The host must be off. */
  async makeLosingDisks(host: string): Promise<void> {
    await this.disksOf(host).make(diskPlans);
  }

  hasLosingDisks(host: string): boolean {
    return existsSync(`/proc/${this.world}/root${this.paths.world}/${host}/disks/names`);
  }

  async setDisks(host: string, health: DiskHealth, only?: DiskName): Promise<void> {
    await this.disksOf(host).set(health, only);
  }

  async pause(host: string): Promise<void> {
    await this.control(host, 'pause');
  }

  async resume(host: string): Promise<void> {
    await this.control(host, 'resume');
  }

  async dropPackets(host: string, percent: number): Promise<void> {
    await this.control(host, 'drop', String(percent));
  }

  /** Removes all hosts, with their processes, disks and network links. */
  async end(): Promise<void> {
    const folder = process.env['PGCM_HOST_LOGS'];
    try {
      if (folder) await this.saveLogs(folder);
    } finally {
      await endWorld(this.paths);
    }
  }

  /** Leaves out the hosts that do not answer. */
  async saveLogs(folder: string): Promise<void> {
    await mkdir(folder, { recursive: true });
    const command = 'journalctl --output short-iso-precise; tail --lines +1 /var/log/postgresql/*.log';
    const save = async (host: string): Promise<void> => {
      const { stdout } = await this.run(host, command, { timeoutMs: 20_000 });
      if (stdout !== '')
        await writeFile(join(folder, `${basename(this.paths.directory)}-${host}.log`), stdout);
    };
    await Promise.allSettled([...(await this.addresses()).keys()].map(save));
  }

  private disksOf(host: string): LosingDisks {
    return new LosingDisks((...command) => this.control(host, 'disks', ...command));
  }

  private async control(host: string, ...command: readonly string[]): Promise<void> {
    await runChecked('nsenter', this.entrance(host, ...command), { timeoutMs: defaultTimeoutMs });
  }

  /** Builds the nsenter arguments that run a host.sh subcommand inside the playground's namespaces. */
  private entrance(host: string, ...command: readonly string[]): readonly string[] {
    const namespaces = ['--mount', '--pid', '--net', '--uts', '--ipc'];
    return [
      ...['--target', String(this.world), ...namespaces, '--'],
      ...['sh', script('host.sh'), this.paths.world, host, ...command],
    ];
  }
}

function shell(command: string): readonly string[] {
  return ['bash', '-c', withoutVariables(command)];
}

/**
 * Doubles each dollar sign. Otherwise, systemd-run would expand variables such as $HOME before the program sees them.
 */
function withoutVariables(arg: string): string {
  return arg.replaceAll('$', '$$$$');
}

/** Starts the init process of the playground. This process outlives the caller, and runs until endWorld() kills it. */
async function startFirstProcess(paths: PlaygroundPaths, build: string, disk: string): Promise<void> {
  makePrivate(paths.world);
  const child = spawn(
    'unshare',
    [
      ...[
        '--mount',
        '--pid',
        '--net',
        '--uts',
        '--ipc',
        '--fork',
        '--mount-proc',
        '--propagation',
        'private',
      ],
      ...['sh', script(firstProgram), paths.marker, paths.world, build, newCgroup(paths), disk],
    ],
    { detached: true, cwd: '/', stdio: ['ignore', 'pipe', 'pipe'], env: toolEnvironment() },
  );
  let complaint = '';
  child.stderr.on('data', (chunk: Buffer) => (complaint += chunk.toString()));
  await new Promise<void>((resolve, reject) => {
    void firstLine(child.stdout).then(() => resolve());
    child.once('error', reject);
    child.once('close', () =>
      reject(new PlaygroundError(`the network for the hosts could not be created: ${complaint.trim()}`)),
    );
  });
  for (const stream of [child.stdout, child.stderr]) stream.destroy();
  child.unref();
}
