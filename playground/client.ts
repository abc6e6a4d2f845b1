import type { ChildProcess } from 'node:child_process';
import type { ClusterKind, DaemonName } from './clusters/kind.js';
import { clusterKinds } from './clusters/kinds.js';
import { collect, type RunOptions, type RunResult } from './exec.js';
import { PlaygroundError } from './errors.js';
import type { DiskHealth, DiskName, Hardware } from './hardware.js';
import { spawnInside, type InsideOptions } from './inside.js';
import { type PlaygroundPaths, playgroundPaths } from './paths.js';
import type { AgentName, HostKind } from './plan.js';
import type { ControlRequest, HostStatus, WorldStatus } from './protocol.js';
import { chooseRelease, postgresPlaces, type PostgresPlaces } from './release.js';
import { bringUp, type UpOptions } from './up.js';
import { readWorldConfig } from './world-config.js';
import { ask, endWorld, requireWorld } from './world-process.js';

export type { OtherSetup, UpOptions } from './up.js';
export type { HostStatus, WorldStatus } from './protocol.js';

/** Deadline for a request to the daemon that controls the hosts (world/main.ts). It is long enough to boot a host. */
const controlTimeoutMs = 40_000;
const execTimeoutMs = 30_000;

export type ExecOptions = Partial<RunOptions>;

/**
 * A complete cluster on this machine. All calls except spawn() have a deadline. If a call fails, the error says what
 * was attempted.
 */
export class Playground implements Hardware {
  #clientEnvironment: Readonly<Record<string, string>> = {};

  protected constructor(
    readonly paths: PlaygroundPaths,
    protected readonly world: number,
  ) {}

  /**
   * Create a playground and wait until its cluster works. If that fails, the playground is removed, unless
   * `keepOnFailure` is set.
   */
  static async up(options: UpOptions = {}): Promise<Playground> {
    const paths = await bringUp(options, (found) => Playground.attachTo(found));
    return Playground.attachTo(paths);
  }

  /** Connect to a playground that is up. */
  static attach(name = 'main', environment: NodeJS.ProcessEnv = process.env): Playground {
    return Playground.attachTo(playgroundPaths(name, environment));
  }

  private static attachTo(paths: PlaygroundPaths): Playground {
    return new Playground(paths, requireWorld(paths));
  }

  /** The settings and checks that are specific to the cluster manager of this playground. */
  get cluster(): ClusterKind {
    return clusterKinds[readWorldConfig(this.paths.config).cluster];
  }

  /** The resource agent that runs PostgreSQL on the nodes. It is undefined in a cluster without Pacemaker. */
  get agent(): AgentName | undefined {
    const { cluster, agent } = readWorldConfig(this.paths.config);
    return cluster === 'pacemaker' ? agent : undefined;
  }

  /** The PostgreSQL version on the nodes, and the paths of its programs and data directory. */
  get postgres(): PostgresPlaces {
    return postgresPlaces(chooseRelease(readWorldConfig(this.paths.config).release, {}));
  }

  /** Remove the playground, with all its processes, mounts, namespaces and network links. */
  async down(): Promise<void> {
    await endWorld(this.paths);
  }

  status(signal?: AbortSignal): Promise<WorldStatus> {
    return this.ask({ command: 'status' }, signal);
  }

  /** @returns all hosts, or only those of one kind */
  async hosts(kind?: HostKind): Promise<readonly HostStatus[]> {
    const { hosts } = await this.status();
    return kind === undefined ? hosts : hosts.filter((host) => host.kind === kind);
  }

  /** The hosts that run the given pgcm daemon. Each host with a proxy has a PgBouncer, too. */
  async hostsWith(daemon: DaemonName): Promise<readonly HostStatus[]> {
    const kinds = this.cluster.daemons[daemon];
    return (await this.hosts()).filter(({ kind }) => kinds.includes(kind));
  }

  /** Power loss: kills the host's PID 1 with SIGKILL. Resolves when no process of the host is left. */
  async kill(host: string): Promise<void> {
    await this.ask({ command: 'kill', host });
  }

  /**
   * Switch a host on. Resolves as soon as the host's start script is running, without waiting for the host's services.
   * Once the script has started all services, status() reports `started` for this host.
   */
  async start(host: string): Promise<void> {
    await this.ask({ command: 'start', host });
  }

  /** Unplug the network cable. */
  async cut(host: string): Promise<void> {
    await this.ask({ command: 'cut', host });
  }

  /** Plug the network cable in again. */
  async heal(host: string): Promise<void> {
    await this.ask({ command: 'heal', host });
  }

  async setDisks(host: string, health: DiskHealth, only?: DiskName): Promise<void> {
    await this.ask({ command: 'disk', host, health, only });
  }

  async pause(host: string): Promise<void> {
    await this.ask({ command: 'pause', host });
  }

  async resume(host: string): Promise<void> {
    await this.ask({ command: 'resume', host });
  }

  async dropPackets(host: string, percent: number): Promise<void> {
    await this.ask({ command: 'drop', host, percent });
  }

  /** Breaks or repairs fencing. With 'fail', the simulated power switch refuses to switch hosts off. */
  async fencing(mode: 'ok' | 'fail'): Promise<void> {
    await this.ask({ command: 'fencing', works: mode === 'ok' });
  }

  /**
   * Run a command on a host as root, with a clean environment, and wait for it to exit.
   * The command is killed after `options.timeoutMs` (30 s by default).
   */
  async exec(host: string, argv: readonly string[], options: ExecOptions = {}): Promise<RunResult> {
    const child = await this.spawn(host, argv);
    child.stdin?.on('error', () => {
      // The command exited without reading its input. If it failed, its exit status will show that.
    });
    child.stdin?.end(options.input ?? '');
    return collect(child, `${host}: ${argv.join(' ')}`, {
      timeoutMs: options.timeoutMs ?? execTimeoutMs,
      signal: options.signal,
    });
  }

  /**
   * Start a command on a host. The caller must make sure that the command exits. To send it a signal, call kill() on
   * the returned process.
   */
  spawn(host: string, argv: readonly string[], options: InsideOptions = {}): Promise<ChildProcess> {
    const environment = { ...(host === 'client01' ? this.#clientEnvironment : {}), ...options.environment };
    return this.enter(host, argv, { ...options, environment });
  }

  /** From now on, the programs on client01 use TLS, and this password. */
  secureClients(password: string): void {
    this.#clientEnvironment = { PGSSLMODE: 'require', PGPASSWORD: password };
  }

  /** The start of an etcdctl command for client01, which asks the etcd members on these hosts. */
  etcdctl(members: readonly HostStatus[]): readonly string[] {
    const endpoints = members.map(({ address }) => `http://${address}:2379`).join(',');
    return ['env', 'ETCDCTL_API=3', 'etcdctl', `--endpoints=${endpoints}`];
  }

  /** The command that prints the end of a daemon's log. */
  logOf(daemon: DaemonName, lines: number): readonly string[] {
    return ['tail', '-n', String(lines), `/var/log/node/pgcm-${daemon}.log`];
  }

  /** The shell command that prints the process ID of a daemon. */
  pidOf(daemon: DaemonName): string {
    return `cat /run/node/services/pgcm-${daemon}/pid`;
  }

  protected async enter(
    host: string,
    argv: readonly string[],
    options: InsideOptions,
  ): Promise<ChildProcess> {
    const { hosts } = await this.status();
    const found = hosts.find(({ name }) => name === host);
    if (found === undefined) {
      throw new PlaygroundError(
        `there is no host '${host}'. The hosts of this playground are: ${hosts.map(({ name }) => name).join(', ')}`,
      );
    }
    if (found.pid === undefined) {
      throw new PlaygroundError(
        `cannot run a command on ${host}: ${host} is ${found.power}` +
          (found.reason === undefined ? '' : ` (${found.reason}). \`start ${host}\` switches it on.`),
      );
    }
    return spawnInside(this.world, found.pid, argv, options);
  }

  private ask(request: ControlRequest, signal?: AbortSignal): Promise<WorldStatus> {
    return ask(this.paths, request, controlTimeoutMs, signal);
  }
}
