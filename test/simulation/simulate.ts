// One run: a new cluster, the scenario of the seed, and the healing.
import { loadConfig } from '../../src/config/load.js';
import type { Config, OptionName } from '../../src/config/options.js';
import { Cluster } from './cluster.js';
import { Invariants } from './invariants.js';
import { World } from './world/world.js';
import { heal } from './healing.js';
import { scenarioOf } from './scenarios/all.js';
import { Stage } from './scenarios/stage.js';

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
  const { name, shape, play } = scenarioOf(seed);
  world.note(`SCENARIO ${name}`);
  const cluster = new Cluster(world, await defaults(), shape);
  const invariants = new Invariants(cluster);
  world.afterEvent = () => invariants.check();
  const story = async (): Promise<undefined> => {
    await cluster.create();
    await heal(cluster, 2_000);
    await play(new Stage(cluster));
    await heal(cluster);
  };
  const failure = await world.run(story).catch((error: unknown) => error as Error);
  const { log, seconds, events } = world;
  const faults = log.filter((line) => line.includes(' FAULT ')).length;
  return { seed, failure, log, seconds, events, faults, commits: cluster.ledger.commits };
}

async function defaults(): Promise<Config> {
  // An empty file keeps the configuration of this machine out.
  const flags = new Map<OptionName, string[]>([['config-file', ['/dev/null']], ['cluster-manager', ['native']]]); // oxfmt-ignore
  const { signal } = new AbortController();
  return (await loadConfig({ command: undefined, flags, env: {}, problems: [], signal })).config;
}
