// One run: a new cluster, a storm of faults, the healing, and a switchover that must be perfect.
import { loadConfig } from '../../src/config/load.js';
import type { Config, OptionName } from '../../src/config/options.js';
import { Cluster } from './cluster.js';
import { planSwitchover, switchOver } from './commands.js';
import { Storm } from './faults.js';
import { Invariants, Violation, whyUnwell } from './invariants.js';
import { World } from './world/world.js';

const STORM = 90_000;
/** Long enough for a switchover and an operation that run into all their timeouts. */
const HEALING = 300_000;
/** For this long, the cluster must stay whole. */
const STEADY = 5_000;
/** Every so many seeds end with a failover on hardware that stays slow. */
const SLOW_EVERY = 3;

export interface Run {
  readonly seed: number;
  readonly failure: Error | undefined;
  readonly log: readonly string[];
  readonly seconds: number;
  readonly events: number;
  readonly faults: number;
  readonly commits: number;
}

export async function simulate(seed: number): Promise<Run> {
  const world = new World(seed);
  const cluster = new Cluster(world, await defaults());
  const [invariants, storm] = [new Invariants(cluster), new Storm(cluster)];
  world.afterEvent = () => invariants.check();
  const story = async (): Promise<undefined> => {
    await cluster.create();
    await heal(cluster);
    await storm.run(STORM);
    world.note('THE FAULTS HAVE ENDED');
    await heal(cluster);
    await switchOverCalmly(cluster);
    if (seed % SLOW_EVERY === 0) await failOverSlowly(cluster);
  };
  const failure = await world.run(story).catch((error: unknown) => error as Error);
  const { log, seconds, events } = world;
  return { seed, failure, log, seconds, events, faults: storm.faults, commits: cluster.ledger.commits };
}

async function defaults(): Promise<Config> {
  // An empty file keeps the configuration of this machine out.
  const flags = new Map<OptionName, string[]>([['config-file', ['/dev/null']], ['cluster-manager', ['native']]]); // oxfmt-ignore
  const { signal } = new AbortController();
  return (await loadConfig({ command: undefined, flags, env: {}, problems: [], signal })).config;
}

async function heal(cluster: Cluster): Promise<void> {
  const { world, ledger } = cluster;
  const end = world.now + HEALING;
  for (let well = { since: world.now, errors: ledger.errors, commits: ledger.commits }; ;) {
    await world.fate.sleep(250);
    const isSteady = world.now - well.since >= STEADY;
    let why = whyUnwell(cluster);
    if (ledger.errors > well.errors) why ??= 'clients have errors';
    if (isSteady && ledger.commits === well.commits) why ??= 'no commit is acknowledged';
    if (why === undefined && isSteady) break;
    if (why === undefined) continue;
    if (world.now > end)
      throw new Violation(`the cluster has not healed within ${HEALING / 1_000} s: ${why}`);
    well = { since: world.now, errors: ledger.errors, commits: ledger.commits };
  }
  world.note('THE CLUSTER IS WHOLE');
}

/** Slow is not dead: the cluster must heal although its hardware does not. The old primary returns as a rival. */
async function failOverSlowly(cluster: Cluster): Promise<void> {
  const { world, hosts, primary } = cluster;
  const [flush, replay] = [world.oneOf([50, 200, 500]), world.oneOf([0, 10_000, 70_000])];
  world.note(
    `SLOW HARDWARE: ${flush} ms for a flush, ${replay / 1_000} s of replay. The primary loses its power`,
  );
  for (const host of hosts) Object.assign(host, { flush, replay });
  primary?.host.powerOff();
  await world.fate.sleep(world.span(1_000, 20_000));
  for (const host of hosts) cluster.boot(host);
  await heal(cluster);
}

async function switchOverCalmly(cluster: Cluster): Promise<void> {
  const { world, ledger, primary: old } = cluster;
  const { host } = world.oneOf(cluster.members);
  const { errors } = ledger;
  ledger.pooled.clear();
  const plan = await cluster.command(host, 'failover', (command) => planSwitchover(command, ''));
  if (plan?.status !== 0)
    throw new Violation(`a whole cluster refuses a switchover: ${JSON.stringify(plan?.refusals)}`);
  const report = await cluster.command(host, 'failover', (command) => switchOver(command, ''));
  if (report?.status !== 0)
    throw new Violation(`a switchover without faults has failed: ${report?.message ?? ''}`);
  const { primary } = cluster;
  if (primary === old || primary?.postmaster?.takesWrites !== true)
    throw new Violation('the switchover has reported success, but no new primary takes writes');
  if ([...ledger.pooled.values()].flat().some((record) => primary.data?.has(record) !== true))
    throw new Violation('a planned switchover has lost a commit of a pooled client');
  if (ledger.errors > errors) throw new Violation('a pooled client has had an error in a planned switchover');
}
