import { type ChildProcess, spawn } from 'node:child_process';
import { existsSync, mkdirSync, openSync, closeSync, rmSync, writeFileSync } from 'node:fs';
import { createInterface, type Interface } from 'node:readline';
import { dirname, join } from 'node:path';
import type { Readable } from 'node:stream';
import { messageOf } from '../errors.js';
import { killGroup, runChecked, signalIfThere, toolEnvironment } from '../exec.js';
import type { DiskHealth, DiskName } from '../hardware.js';
import { hostCgroup } from '../hosts/cgroup.js';
import { script } from '../paths.js';
import type { HostKind, HostPlan } from '../plan.js';
import type { HostStatus } from '../protocol.js';
import type { WorldConfig } from '../world-config.js';
import { LosingDisks, type LosingDiskPlan } from './losing-disk.js';
import { plugIn, setPort, silence, unplug } from './links.js';

type State =
  | { readonly power: 'off'; readonly reason: string; readonly since: Date }
  | { readonly power: 'booting'; readonly since: Date }
  | { readonly power: 'on'; readonly running: Running; readonly since: Date };

interface Running {
  /**
   * The PID of the host's init process, as seen from the playground's outer PID namespace. Inside the host, the same
   * process is PID 1.
   */
  readonly pid: number;
  /** Resolves when no process of the host is left. The value says how the host's PID 1 ended. */
  readonly gone: Promise<string>;
}

const bootDeadlineMs = 30_000;

/**
 * Two disks, so that a test can fill PostgreSQL's disk while etcd still has space. PostgreSQL's disk is kept small (about
 * two copies of the data directory), so that filling it does not fill the memory of this machine.
 */
const diskPlans: readonly LosingDiskPlan[] = [
  { name: 'data', mebibytes: 1_536, folders: ['var/lib/postgresql'] },
  { name: 'state', mebibytes: 512, folders: ['var/lib/etcd', 'var/lib/pgcm', 'var/lib/pacemaker'] },
];

/**
 * One simulated host, with its disk, power and network cable. By default, all writes survive a power loss. With `disks:
 * 'losing'`, unsynced writes are lost.
 */
export class Host {
  private state: State = { power: 'off', reason: 'not started yet', since: new Date() };
  private cable: HostStatus['cable'] = 'plugged';
  private fenced = false;
  /** While powerOff() is running, this field holds its `reason` argument. */
  private ending: string | undefined;
  private queue: Promise<unknown> = Promise.resolve();
  private readonly root: string;
  private readonly disks: LosingDisks;
  private droppedPercent = 0;
  /** The frozen control group, while the host is paused. */
  private pausedIn: string | undefined;

  constructor(
    readonly plan: HostPlan,
    private readonly config: WorldConfig,
  ) {
    this.root = join(config.world, 'hosts', plan.name, 'root');
    this.disks = new LosingDisks((...command) =>
      runScript('disks.sh', config.world, dirname(this.root), ...command),
    );
  }

  /**
   * Creates the host's disk as an overlay on top of the Debian packages that all hosts share. The disk is mounted
   * outside of the host's own namespaces, so it stays mounted after the host's processes exit.
   */
  async makeDisk(layerRoot: string): Promise<void> {
    const folder = join(this.config.world, 'hosts', this.plan.name);
    const [upper, work] = [join(folder, 'upper'), join(folder, 'work')];
    for (const path of [upper, work, this.root]) mkdirSync(path, { recursive: true });
    const options = `lowerdir=${layerRoot},upperdir=${upper},workdir=${work},index=off`;
    await runChecked('mount', ['-t', 'overlay', '-o', options, 'playground', this.root], {
      timeoutMs: 10_000,
    });
    const etc = (file: string): string => join(this.root, 'etc', file);
    const names = this.config.hosts.map(({ address, name }) => `${address} ${name}\n`);
    this.replace(etc('hosts'), `127.0.0.1 localhost\n${names.join('')}`);
    this.replace(etc('hostname'), `${this.plan.name}\n`);
    // The playground has no name server. Write an empty resolv.conf, so that programs do not wait for the real
    // machine's name server, which they cannot reach.
    this.replace(etc('resolv.conf'), '');
    if (this.config.disks === 'losing' && this.plan.kind === 'postgres') await this.disks.make(diskPlans);
  }

  /**
   * Writes a file. Deletes the existing file first, because it may be a symbolic link to a path outside the host's root
   * folder.
   */
  private replace(file: string, text: string): void {
    rmSync(file, { force: true });
    writeFileSync(file, text);
  }

  status(): HostStatus {
    const { plan, state, cable, fenced, droppedPercent } = this;
    const faults = { cable, fenced, droppedPercent, paused: this.pausedIn !== undefined };
    const common = { ...plan, power: state.power, ...faults, since: state.since.toISOString() };
    switch (state.power) {
      case 'off':
        return { ...common, reason: state.reason, started: false };
      case 'booting':
        return { ...common, started: false };
      case 'on': {
        const { pid } = state.running;
        return { ...common, pid, started: existsSync(`/proc/${pid}/root/run/node/started`) };
      }
    }
  }

  /** Switches the host on, unless it is on already. Does not wait for the host's start script to finish. */
  start(): Promise<void> {
    return this.inTurn(async () => {
      if (this.state.power === 'on') return;
      this.state = { power: 'booting', since: new Date() };
      this.fenced = false;
      try {
        const running = await this.boot();
        this.state = { power: 'on', running, since: new Date() };
        void running.gone.then((how) => this.ended(running, how));
      } catch (error) {
        this.state = { power: 'off', reason: `it did not start: ${messageOf(error)}`, since: new Date() };
        throw error;
      }
    });
  }

  /**
   * Simulates a power loss by sending SIGKILL to the host's PID 1. Resolves when no process of the host is left. This
   * method disconnects the network before it sends the signal. Otherwise the kernel would close the connections of the
   * killed processes, and other hosts would notice this. In a real power loss, the connections just go silent.
   */
  powerOff(reason: string): Promise<void> {
    return this.inTurn(async () => {
      // A host that has stopped by itself may still have a failed disk.
      if (this.state.power !== 'on') return this.disks.drop();
      const { running } = this.state;
      await silence(this.plan.name);
      this.ending = reason;
      signalIfThere(running.pid, 'SIGKILL');
      await this.disks.drop();
      await running.gone;
      await this.thaw();
      this.ending = undefined;
      this.state = { power: 'off', reason, since: new Date() };
      await unplug(this.plan.name);
    });
  }

  /**
   * Switches the host off at the request of the cluster manager. Fencing also succeeds if the host is already off.
   */
  async fence(): Promise<void> {
    await this.powerOff('fenced');
    this.fenced = true;
  }

  /** Connects or disconnects the network cable. The state of the cable survives a power cycle. */
  setCable(cable: HostStatus['cable']): Promise<void> {
    return this.inTurn(async () => {
      if (this.state.power === 'on') await setPort(this.plan.name, cable === 'plugged');
      this.cable = cable;
    });
  }

  setDisks(health: DiskHealth, only: DiskName | undefined): Promise<void> {
    return this.inTurn(() => this.disks.set(health, only));
  }

  dropPackets(percent: number): Promise<void> {
    return this.inTurn(async () => {
      if (this.state.power === 'on') await this.disturb('drop', String(percent));
      this.droppedPercent = percent;
    });
  }

  pause(): Promise<void> {
    return this.inTurn(async () => {
      const { state, plan } = this;
      if (state.power !== 'on')
        throw new Error(`${plan.name} is off. \`start ${plan.name}\` switches it on.`);
      this.pausedIn = await hostCgroup(this.config, plan.name);
      await this.disturb('pause', this.pausedIn, String(state.running.pid));
    });
  }

  resume(): Promise<void> {
    return this.inTurn(() => this.thaw());
  }

  private async thaw(): Promise<void> {
    if (this.pausedIn !== undefined) await this.disturb('resume', this.pausedIn);
    this.pausedIn = undefined;
  }

  private disturb(...command: readonly string[]): Promise<void> {
    return runScript('faults.sh', this.plan.name, ...command);
  }

  private ended(running: Running, how: string): void {
    if (this.state.power !== 'on' || this.state.running !== running) return;
    this.state = { power: 'off', reason: this.ending ?? `its PID 1 ended: ${how}`, since: new Date() };
  }

  /**
   * Queues a state change, so that only one runs at a time. For example, powerOff() waits until a boot in progress
   * has finished.
   */
  private inTurn(change: () => Promise<void>): Promise<void> {
    const turn = this.queue.then(change);
    this.queue = turn.catch(() => undefined);
    return turn;
  }

  private async boot(): Promise<Running> {
    await this.disks.mount();
    const child = this.spawnInit();
    const gone = new Promise<string>((resolve) => {
      child.once('error', (error) => resolve(error.message));
      child.once('exit', (code, signal) => resolve(signal ?? `status ${code ?? 'unknown'}`));
    });
    const timer = setTimeout(() => killGroup(child, 'SIGKILL'), bootDeadlineMs);
    try {
      const lines = createInterface(child.stdio[3] as Readable);
      const pid = Number(/^pid (\d+)$/.exec(await nextLine(lines, gone, this.plan.name))?.[1]);
      await plugIn(this.plan.name, this.plan.address, pid, this.cable === 'plugged');
      if (this.droppedPercent > 0) await this.disturb('drop', String(this.droppedPercent));
      child.stdin?.end('plugged\n');
      await nextLine(lines, gone, this.plan.name);
      return { pid, gone };
    } catch (error) {
      killGroup(child, 'SIGKILL');
      await gone;
      throw error;
    } finally {
      clearTimeout(timer);
    }
  }

  private spawnInit(): ChildProcess {
    const { config, plan } = this;
    const { name, address, kind } = plan;
    const ofKind = (wanted: HostKind): HostPlan[] => config.hosts.filter((host) => host.kind === wanted);
    const log = openSync(join(config.logs, `${name}.log`), 'a');
    try {
      return spawn(
        'unshare',
        [
          ...[
            '--net',
            '--pid',
            '--fork',
            '--kill-child',
            '--mount',
            '--uts',
            '--ipc',
            '--propagation',
            'private',
          ],
          ...['sh', script('host-init.sh'), this.root, dirname(config.powerSocket)],
          ...[config.repository, config.node, kind === 'postgres' ? config.seed : '', address],
          ...[`NODE_KIND=${kind}`, `NODE_NAME=${name}`, `NODE_ADDRESS=${address}`],
          `CLUSTER_MEMBERS=${ofKind('postgres')
            .map((member) => `${member.name}=${member.address}`)
            .join(' ')}`,
          `CLUSTER_MANAGER=${config.cluster}`,
          ...[`NODE_AGENT=${config.agent}`, `NODE_FENCING=${config.fencing}`],
          `NODE_SESSIONS=${config.hasSessions === true ? 'on' : 'off'}`,
          'POWER_SOCKET=/opt/power/socket',
          `PATRONI_SETTINGS=${Object.entries(config.patroni)
            .map((setting) => setting.join('='))
            .join(' ')}`,
          `APP_HOSTS=${ofKind('app')
            .map((host) => host.name)
            .join(' ')}`,
          `/opt/pgcm/${config.start}`,
        ],
        { detached: true, stdio: ['pipe', log, log, 'pipe'], env: toolEnvironment() },
      );
    } finally {
      closeSync(log);
    }
  }
}

async function runScript(name: string, ...args: readonly string[]): Promise<void> {
  await runChecked('sh', [script(name), ...args], { timeoutMs: bootDeadlineMs });
}

/** @throws if the host's PID 1 exits before it prints a line */
async function nextLine(lines: Interface, gone: Promise<string>, host: string): Promise<string> {
  const line = new Promise<string>((resolve) => lines.once('line', resolve));
  const failed = gone.then((how) => {
    throw new Error(
      `PID 1 of ${host} ended (${how}) before the start script ran. ${host}.log shows the reason.`,
    );
  });
  return Promise.race([line, failed]);
}
