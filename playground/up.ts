import { randomBytes } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import { join } from 'node:path';
import type { Playground } from './client.js';
import { missingInCluster, type Missing } from './cluster.js';
import { lookTimeoutMs } from './clusters/kind.js';
import { clusterKinds, type ClusterName } from './clusters/kinds.js';
import { messageOf, PlaygroundError } from './errors.js';
import { nodeFolder } from './host-node.js';
import { ensureLayer } from './layer.js';
import { takeLock, type Lock } from './lock.js';
import { cacheRoot, makePrivate, playgroundPaths, repository, type PlaygroundPaths } from './paths.js';
import { type AgentName, maxHosts, planHosts } from './plan.js';
import { findWorld } from './processes.js';
import type { WorldStatus } from './protocol.js';
import { chooseRelease } from './release.js';
import type { DiskKind, FencingKind, PatroniSettings } from './world-config.js';
import { ask, clearLeftovers, endWorld, startWorld, tailOfLog } from './world-process.js';
import { requireDiskDevices } from './world/losing-disk.js';

export interface UpOptions {
  readonly name?: string | undefined;
  /** Number of Postgres nodes, 1 to 9. The default is 3. */
  readonly nodes?: number | undefined;
  /** The cluster manager. The default is 'pacemaker'. */
  readonly cluster?: ClusterName | undefined;
  /** Number of application hosts. With Patroni: 1 to 9 (default 2). Otherwise: 0 to 9 (default 1). */
  readonly apps?: number | undefined;
  /** Whether a power loss discards unsynced writes ('losing') or not ('keeping', the default). */
  readonly disks?: DiskKind | undefined;
  /** Whether the hosts' files are on this machine's disk, and not in memory. */
  readonly isOnDisk?: boolean;
  /** Whether the hosts of a native cluster also run the session endpoint, on port 6433, and the relay. */
  readonly hasSessions?: boolean;
  /**
   * How Pacemaker fences a lost node. The default, 'playground', uses the playground's simulated power switch.
   */
  readonly fencing?: FencingKind | undefined;
  /**
   * Code name of the Debian release of the hosts. The default is the value of PGCM_RELEASE. If this variable is not
   * set, the default is the release of this machine.
   */
  readonly release?: string | undefined;
  /**
   * Path of the checkout from which the hosts run pgcm. That checkout must already be built. The default is the
   * checkout that contains this program.
   */
  readonly repository?: string | undefined;
  /** The resource agent that runs PostgreSQL. Only with Pacemaker. The default is 'pgcm'. */
  readonly agent?: AgentName | undefined;
  /** Patroni's dynamic configuration, as in `patronictl edit-config`. Overrides `patroniDefaults`. */
  readonly patroni?: PatroniSettings | undefined;
  /** `up` waits until every host has booted ('hosts'), or until the cluster works ('cluster', the default). */
  readonly until?: 'hosts' | 'cluster' | undefined;
  /** Makes the hosts run other software, such as pg_auto_failover, instead of pgcm. Requires `until: 'hosts'`. */
  readonly instead?: OtherSetup | undefined;
  /** How long to wait for the cluster after the hosts have booted. The default is 180 s. */
  readonly timeoutMs?: number | undefined;
  readonly keepOnFailure?: boolean | undefined;
  readonly log?: ((line: string) => void) | undefined;
  readonly signal?: AbortSignal | undefined;
  readonly environment?: NodeJS.ProcessEnv | undefined;
}

/** The software that the hosts run instead of pgcm. `start` and `packages` are paths relative to the checkout. */
export interface OtherSetup {
  /** Start script. It replaces docker/node-start and runs with the same environment variables. */
  readonly start: string;
  /** File that lists the Debian packages to install in addition to those in docker/packages.txt. */
  readonly packages: string;
}

/** Patroni's defaults, except that synchronous replication is on. */
const patroniDefaults: PatroniSettings = {
  ...{ ttl: 30, loop_wait: 10, retry_timeout: 10, maximum_lag_on_failover: 1_048_576 },
  synchronous_mode: true,
};
const pollMs = 250;
const worldDeadlineMs = 60_000;
const heartbeatMs = 10_000;

/** Starts a playground (a test cluster on this machine), and returns the paths of its files and sockets. */
export async function bringUp(
  options: UpOptions,
  attach: (paths: PlaygroundPaths) => Playground,
): Promise<PlaygroundPaths> {
  const environment = options.environment ?? process.env;
  const paths = playgroundPaths(options.name ?? 'main', environment);
  const cluster = options.cluster ?? 'pacemaker';
  const kind = clusterKinds[cluster];
  const apps = inRange('apps', options.apps ?? kind.apps, kind.daemons.supervise.includes('app') ? 1 : 0);
  const hosts = planHosts(inRange('nodes', options.nodes ?? 3, 1), apps);
  const release = chooseRelease(options.release, environment);
  const log = options.log ?? (() => undefined);
  if (options.disks === 'losing') requireDiskDevices();
  const lock = await takeName(paths);
  const signal = AbortSignal.any([lock.lost, ...(options.signal === undefined ? [] : [options.signal])]);
  try {
    const { start, packages } = options.instead ?? { start: 'docker/node-start', packages: undefined };
    const layer = await ensureLayer({
      ...{ cache: cacheRoot(environment), packages, release, paths, log, signal },
    });
    try {
      log(`starting ${hosts.map(({ name }) => name).join(', ')}`);
      startWorld(paths, {
        name: paths.name,
        hosts,
        world: paths.world,
        logs: paths.logs,
        controlSocket: paths.controlSocket,
        powerSocket: paths.powerSocket,
        disks: options.disks ?? 'keeping',
        realDisk: options.isOnDisk === true ? cacheRoot(environment) : undefined,
        fencing: kind.fences ? (options.fencing ?? 'playground') : 'none',
        hasSessions: options.hasSessions === true,
        repository: options.repository ?? repository,
        start,
        node: nodeFolder,
        release: release.name,
        layer: layer.directory,
        seed: layer.seed,
        cluster,
        agent: options.agent ?? 'pgcm',
        patroni: { ...patroniDefaults, ...options.patroni },
        layerWork: join(layer.directory, 'work', `${paths.name}-${randomBytes(4).toString('hex')}`),
        since: new Date().toISOString(),
      });
      await waitForHosts(paths, signal);
    } finally {
      layer.lock.release();
    }
    if (options.until !== 'hosts') {
      await waitForCluster(attach(paths), options.timeoutMs ?? 180_000, log, signal);
    }
    return paths;
  } catch (error) {
    tellWhy(
      paths,
      hosts.map(({ name }) => name),
      log,
    );
    // After an abort, throw `signal.reason`. It is more informative than the error from the interrupted call.
    const why: unknown = signal.aborted ? signal.reason : error;
    if (options.keepOnFailure !== true) await endWorld(paths);
    throw why;
  } finally {
    lock.release();
  }
}

/** @throws PlaygroundError (exit status 2) unless `value` is an integer from `least` to `maxHosts` */
function inRange(option: string, value: number, least: number): number {
  if (Number.isInteger(value) && value >= least && value <= maxHosts) return value;
  throw new PlaygroundError(`${option}: ${value} is not a whole number from ${least} to ${maxHosts}`, 2);
}

/** Takes the playground's lock. Fails if the playground is already running, or if another `up` is starting it. */
async function takeName(paths: PlaygroundPaths): Promise<Lock> {
  makePrivate(paths.directory);
  const lock = await takeLock(paths.lock, paths.marker, false);
  if (lock === undefined) {
    throw new PlaygroundError(`another \`up\` of playground '${paths.name}' is running; \`down\` stops it`);
  }
  try {
    if (findWorld(paths) !== undefined) {
      throw new PlaygroundError(
        `playground '${paths.name}' is up already; look at it with \`status\`, or remove it with \`down\``,
      );
    }
    await clearLeftovers(paths, lock.holder);
    makePrivate(paths.logs);
    return lock;
  } catch (error) {
    lock.release();
    throw error;
  }
}

async function waitForHosts(paths: PlaygroundPaths, signal: AbortSignal): Promise<void> {
  const deadline = performance.now() + worldDeadlineMs;
  for (;;) {
    const world = await askOnceThere(paths, signal);
    if (world?.phase === 'ready') return;
    if (world?.phase === 'failed')
      throw new PlaygroundError(`the hosts could not be created: ${world.error ?? ''}`);
    if (performance.now() > deadline) {
      throw new PlaygroundError(`the hosts did not boot within ${worldDeadlineMs / 1000} s`);
    }
    await delay(pollMs / 5, undefined, { signal });
  }
}

/**
 * Asks the playground's daemon (world/main.ts) for its status. Returns undefined if the daemon is not listening yet.
 */
async function askOnceThere(paths: PlaygroundPaths, signal: AbortSignal): Promise<WorldStatus | undefined> {
  try {
    return await ask(paths, { command: 'status' }, 5_000, signal);
  } catch (error) {
    signal.throwIfAborted();
    const { code } = (error as Error).cause as NodeJS.ErrnoException;
    if (code === 'ENOENT' || code === 'ECONNREFUSED') return undefined;
    throw error;
  }
}

async function waitForCluster(
  playground: Playground,
  timeoutMs: number,
  log: (line: string) => void,
  signal: AbortSignal,
): Promise<void> {
  const deadline = performance.now() + timeoutMs;
  let [said, saidAt]: [Missing, number] = [undefined, 0];
  for (;;) {
    const looked = performance.now();
    await refuseDeadHosts(playground, signal);
    const missing = await missingInCluster(playground).catch(messageOf);
    if (missing === undefined) return;
    const now = performance.now();
    if (now > deadline)
      throw new PlaygroundError(
        `the cluster did not start within ${timeoutMs / 1000} s: \`up\` was still waiting for ${missing}\n` +
          (await describeHost(playground, 'pg01')),
      );
    if (missing !== said || now > saidAt + heartbeatMs) {
      log(`waiting for ${missing}`);
      [said, saidAt] = [missing, now];
    }
    // Polling takes CPU time away from the hosts, so sleep at least twice as long as the last poll took.
    await delay(Math.max(pollMs, 2 * (now - looked)), undefined, { signal });
  }
}

/**
 * Describes the load, the network and the services of a host. A failed `up` deletes the playground with all its logs.
 * So this text is often the only evidence, for example in CI.
 */
async function describeHost(playground: Playground, host: string): Promise<string> {
  const commands = [
    'echo "load: $(cat /proc/loadavg)"',
    'ip -brief address',
    'ip neighbour',
    'python3 /opt/pgcm/docker/init.py ctl status',
    'tail -n 4 /var/log/node/*.log /var/log/corosync/*.log 2>/dev/null | cut -c 1-300',
  ];
  const state = await playground
    .exec(host, ['sh', '-c', `exec 2>&1; ${commands.join('; ')}`], { timeoutMs: lookTimeoutMs })
    .then(({ stdout }) => stdout.trimEnd(), messageOf);
  return `The state of ${host}:\n${state}`;
}

/** @throws PlaygroundError if a host is off. Such a host does not come back by itself, so waiting is useless. */
async function refuseDeadHosts(playground: Playground, signal: AbortSignal): Promise<void> {
  const { hosts } = await playground.status(signal);
  const off = hosts.find(({ power }) => power === 'off');
  if (off !== undefined) {
    const reason = off.reason ?? 'unknown reason';
    throw new PlaygroundError(`the cluster cannot start, because ${off.name} is off (${reason})`);
  }
}

function tellWhy(paths: PlaygroundPaths, hosts: readonly string[], log: (line: string) => void): void {
  for (const name of ['world', ...hosts]) {
    const lines = tailOfLog(paths, name, 8).filter((line) => line !== '');
    if (lines.length > 0)
      log([`the last lines of ${name}.log are:`, ...lines.map((line) => `    ${line}`)].join('\n'));
  }
}
