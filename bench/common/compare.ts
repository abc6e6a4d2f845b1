/** `--against` and `--backups`: measure two clusters in alternation. */
import { prepareBackups } from '../backup/backups.js';
import { runNumbers, type Benchmark, type Block } from './benchmark.js';
import { buildOf, hashOf } from './other-build.js';
import { withPlayground, type PlaygroundChoice } from '../cluster/with-playground.js';

export interface CompareOptions {
  /** Any name that git has for the other commit. */
  readonly against: string;
  /** The number of runs of each build. */
  readonly runs: number;
  readonly runsPerBlock: number;
}

export interface Comparison<Report> {
  readonly commit: string;
  readonly current: Report;
  readonly against: Report;
}

/**
 * Each block gets a new playground, so only one cluster exists at a time. An idle cluster would use CPU time, and a
 * frozen one would fail over when it thaws.
 */
export async function compare<Run, Report>(
  benchmark: Benchmark<Run, Report>,
  choice: PlaygroundChoice,
  { against, runs, runsPerBlock }: CompareOptions,
): Promise<Comparison<Report>> {
  const commit = await hashOf(against, choice.signal);
  const theirs: PlaygroundChoice =
    choice.installed === undefined
      ? { ...choice, up: { ...choice.up, repository: await buildOf(commit, choice) } }
      : { ...choice, installed: { commit } };
  const [own, other]: [Run[], Run[]] = [[], []];
  for (const block of alternate(runs, runsPerBlock)) {
    choice.log(`== ${block.isOtherBuild ? `commit ${against}` : 'this checkout'}`);
    const measured = await withPlayground(block.isOtherBuild ? theirs : choice, (playground) =>
      benchmark.measure(playground, block),
    );
    (block.isOtherBuild ? other : own).push(...measured);
  }
  return { commit, current: benchmark.report(own), against: benchmark.report(other) };
}

export async function compareBackups<Run, Report>(
  benchmark: Benchmark<Run, Report>,
  choice: PlaygroundChoice,
  { runs, runsPerBlock }: Omit<CompareOptions, 'against'>,
): Promise<{ readonly with_backups: Report; readonly without_backups: Report }> {
  const [on, off]: [Run[], Run[]] = [[], []];
  for (const { numbers, isOtherBuild: isOff } of alternate(runs, runsPerBlock)) {
    choice.log(`== ${isOff ? 'without' : 'with'} backups`);
    const measured = await withPlayground(choice, async (playground) => {
      if (!isOff) await prepareBackups(playground);
      return benchmark.measure(playground, { numbers, isOtherBuild: false });
    });
    (isOff ? off : on).push(...measured);
  }
  return { with_backups: benchmark.report(on), without_backups: benchmark.report(off) };
}

/** Orders the blocks as A B B A A B ..., so that a machine that slowly changes its speed favours neither build. */
export function alternate(runs: number, runsPerBlock: number): Block[] {
  return runNumbers(Math.ceil(runs / runsPerBlock)).flatMap((round) => {
    const numbers = runNumbers(runs).slice((round - 1) * runsPerBlock, round * runsPerBlock);
    const order = round % 2 === 1 ? [false, true] : [true, false];
    return order.map((isOtherBuild) => ({ numbers, isOtherBuild }));
  });
}
