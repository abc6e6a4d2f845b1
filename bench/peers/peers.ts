/**
 * `bench peers` compares pgcm with other cluster managers: what do clients notice when the primary is moved or lost?
 */
import { setTimeout as delay } from 'node:timers/promises';
import type { Playground } from '../../playground/client.js';
import { version } from '../../src/util/version.js';
import { waitUntilHealthy } from '../cluster/cluster.js';
import { distinctFailures } from '../common/figures.js';
import { setFlush } from '../installed/slow-disks.js';
import { rateWarnings } from '../load/under-load.js';
import { withPlayground } from '../cluster/with-playground.js';
import { Refused, type Contender, type PeerEvent, type ConnectionMethod } from './contender.js';
import { contenders } from './contenders.js';
import { observe, type Observation } from './observe.js';
import { describeRun, peerRun, summarisePeer, type PeerFigures, type PeerRun } from './peer-figures.js';
import { table, type Row } from './table.js';

export interface PeersOptions {
  readonly event: PeerEvent;
  readonly runs: number;
  readonly clients: number;
  /** How long each flush takes during a run. Without it, the disks are in memory. */
  readonly flushMs?: number | undefined;
  /** Names of the cluster managers to measure. An empty list selects all of them. */
  readonly only: readonly string[];
  /** The name of the playground (test cluster). Each cluster manager gets a new playground with this name. */
  readonly name: string;
  /** The Debian release of the hosts. Defaults to PGCM_RELEASE if set, or else to this machine's release. */
  readonly release: string | undefined;
  readonly print: (line: string) => void;
  readonly signal: AbortSignal;
}

export interface PeersReport {
  readonly bench: 'peers';
  readonly event: PeerEvent;
  readonly clients: number;
  readonly flush_ms?: number;
  readonly versions: Readonly<Record<string, string>>;
  readonly contenders: Readonly<Record<string, PeerFigures>>;
}

interface Series extends Row {
  readonly key: string;
}

interface Results {
  readonly series: readonly Series[];
  readonly versions: Readonly<Record<string, string>>;
}

const maxAttempts = 3;
const retryMs = 5_000;
const sharedPackages = ['postgresql-VERSION'];

/**
 * Measures one cluster at a time, so that the clusters do not compete for the machine. Prints a table of the results at
 * the end.
 */
export async function benchPeers(options: PeersOptions): Promise<PeersReport> {
  const { event, clients, only, print } = options;
  const results: Results[] = [];
  for (const contender of contenders.filter(({ name }) => only.length === 0 || only.includes(name))) {
    results.push(await measureContender(contender, options));
  }
  const series = results.flatMap((result) => result.series);
  const versions = Object.fromEntries([
    ['pgcm', await version(options.signal)],
    ...results.flatMap((result) => Object.entries(result.versions)),
  ]);
  print('table for the documentation:');
  for (const line of table(event, series)) console.error(line);
  print(
    `versions: ${Object.entries(versions)
      .map((pair) => pair.join(' '))
      .join(', ')}`,
  );
  return {
    bench: 'peers',
    ...{ event, clients },
    ...(options.flushMs !== undefined && { flush_ms: options.flushMs }),
    versions,
    contenders: Object.fromEntries(series.map(({ key, figures }) => [key, figures])),
  };
}

async function measureContender(contender: Contender, options: PeersOptions): Promise<Results> {
  const { name, release, print, signal } = options;
  print(`== ${contender.name}`);
  const up = { ...contender.up, release, ...(options.flushMs !== undefined && { disks: 'losing' as const }) };
  const installed = up.cluster === 'native' ? {} : undefined;
  const choice = { name, up, installed, running: false, keep: false, log: print, signal };
  return withPlayground<Results>(choice, async (playground) => {
    if (installed !== undefined && options.flushMs !== undefined) {
      // This reboots the hosts.
      await setFlush(playground, 0);
      await waitUntilHealthy(playground, signal);
    }
    await contender.begin(playground, signal);
    const series: Series[] = [];
    // The methods differ in how fast they notice a new primary, which a restart in place does not bring.
    for (const method of options.event === 'restart' ? contender.methods.slice(0, 1) : contender.methods)
      series.push(...(await measureMethod(playground, contender, method, options)));
    return { series, versions: await versionsOf(playground, [...sharedPackages, ...contender.packages]) };
  });
}

async function measureMethod(
  playground: Playground,
  contender: Contender,
  method: ConnectionMethod,
  options: PeersOptions,
): Promise<readonly Series[]> {
  const { event, runs, flushMs, print, signal } = options;
  if (method.move !== undefined && event !== 'switchover') return [];
  await method.prepare?.(playground, signal);
  // A restart alternates with a switchover, so that both meet the same noise.
  const beside = {
    event: 'switchover',
    key: `${method.key}_switchover`,
    title: `${method.title}, a switchover`,
  } as const;
  const kinds = [{ event, key: method.key, title: method.title }, ...(event === 'restart' ? [beside] : [])];
  const found = kinds.map((kind) => ({ ...kind, runs: [] as PeerRun[] }));
  for (let number = 1; number <= runs; number++) {
    for (const kind of found) {
      if (flushMs !== undefined) await setFlush(playground, flushMs);
      const seen = await observeWithRetries(playground, contender, method, { ...options, event: kind.event });
      if (flushMs !== undefined) await setFlush(playground, 0);
      const run = peerRun(seen);
      print(`${kind.title}, run ${number}: ${seen.from.name} -> ${seen.to.name}: ${describeRun(run)}`);
      for (const line of [...distinctFailures(seen), ...rateWarnings(run.rate, flushMs)]) print(`  ${line}`);
      if (event === 'loss') await contender.restore(playground, seen.from, seen.to, signal);
      else await contender.settle(playground, signal);
      kind.runs.push(run);
    }
  }
  return found.map(({ key, title, runs: all }) => ({ key, title, figures: summarisePeer(all) }));
}

/** Retries if the cluster manager refuses the switchover. This is safe: a refusal leaves the cluster unchanged. */
async function observeWithRetries(
  playground: Playground,
  contender: Contender,
  method: ConnectionMethod,
  options: PeersOptions,
): Promise<Observation> {
  for (let tries = 1; ; tries++) {
    try {
      return await observe(playground, contender, method, options);
    } catch (error) {
      if (!(error instanceof Refused) || tries === maxAttempts) throw error;
      options.print(`  the cluster manager refused the switchover and changed nothing: ${error.message}`);
      await delay(retryMs, undefined, { signal: options.signal });
    }
  }
}

/**
 * The versions of Node.js and of these Debian packages on the hosts. In a package name, VERSION stands for the
 * PostgreSQL version.
 * @throws if Node.js or one of the packages is not installed
 */
async function versionsOf(
  playground: Playground,
  packages: readonly string[],
): Promise<Readonly<Record<string, string>>> {
  const [host] = await playground.hosts('postgres');
  const names = packages.map((name) => name.replace('VERSION', playground.postgres.version));
  const show = ['dpkg-query', '--show', '--showformat', '${Package} ${Version}\n', ...names];
  const argv = [
    'sh',
    '-ec',
    'echo "node $(PATH=$PATH:/usr/lib/pgcm/bin node --version)"; exec "$@"',
    '-',
    ...show,
  ];
  const { status, stdout, stderr } = await playground.exec(host?.name ?? '', argv);
  if (status !== 0) throw new Error(`cannot read the versions of ${packages.join(', ')}: ${stderr.trim()}`);
  return Object.fromEntries(
    stdout
      .trim()
      .split('\n')
      .map((text) => text.split(' ') as [string, string]),
  );
}
