/** `bench size`: an administrator's jobs and a power loss on a database of production shape, beside other tools. */
import type { Playground } from '../../playground/client.js';
import { prepareBackups } from '../backup/backups.js';
import { configure, rolesOf } from '../cluster/cluster.js';
import { describeSilence, silenceOf } from '../cluster/silence.js';
import { withPlayground, type PlaygroundChoice } from '../cluster/with-playground.js';
import { lostAndDoubt } from '../common/measure.js';
import { hashOf } from '../common/other-build.js';
import { idsOnNode, makeTables } from '../load/under-load.js';
import { Jobs, sizeSteps, untilComplete, type SizeStep } from './jobs.js';
import { patroniRejoin } from './patroni-rejoin.js';
import { saveEverywhere } from './return.js';
import { fill, requireSameBooks, WAL_SETTINGS, type Shape } from './size-data.js';
import { Steps } from './size-steps.js';
import { describeDetails, ratiosOf, type Details, type Ratios, type StepFigures } from './size-table.js';

export interface SizeOptions {
  /** The number of switchovers, and of each cluster manager's rejoins. */
  readonly runs: number;
  readonly shape: Shape;
  readonly only: readonly SizeStep[];
  /** Any name that git has for another commit to measure. */
  readonly against: string | undefined;
  readonly print: (line: string) => void;
  readonly signal: AbortSignal;
}

interface OwnFigures {
  readonly megabytes?: number;
  readonly acknowledged?: number;
  readonly silence_timeout_ms?: number | undefined;
  readonly steps: readonly StepFigures[];
}

interface SizeReport extends OwnFigures {
  readonly bench: 'size';
  readonly relations: number;
  readonly against: (OwnFigures & { readonly commit: string }) | undefined;
  readonly patroni: readonly Details[];
  readonly ratios: Ratios;
}

/** One cluster runs at a time. */
export async function benchSize(choice: PlaygroundChoice, options: SizeOptions): Promise<SizeReport> {
  const { runs, shape, only, print, signal } = options;
  const commit = options.against === undefined ? undefined : await hashOf(options.against, signal);
  const measureBuild = async (commit: string | undefined): Promise<OwnFigures> => {
    if (only.every((step) => step === 'patroni')) return { steps: [] };
    print(`== ${commit === undefined ? 'this checkout' : `commit ${commit}`}`);
    return withPlayground({ ...choice, installed: { commit, isOnDisk: true } }, (playground) =>
      measure(playground, options),
    );
  };
  const own = await measureBuild(undefined);
  const against = commit === undefined ? undefined : { commit, ...(await measureBuild(commit)) };
  const patroni = only.includes('patroni') ? await patroniRejoin(choice, shape, runs) : [];
  for (const line of patroni.flatMap((one) => ["Patroni's rejoin:", ...describeDetails(one)])) print(line);
  const ratios = ratiosOf(own.steps, patroni);
  for (const [name, ratio] of Object.entries(ratios)) print(`${name.replaceAll('_', ' ')}: ${ratio} times`);
  return { bench: 'size', relations: shape.relations, ...own, against, patroni, ratios };
}

async function measure(playground: Playground, options: SizeOptions): Promise<OwnFigures> {
  const { runs, shape, only, print, signal } = options;
  const needsBackup = only.some((step) => ['backup', 'verify', 'restore'].includes(step));
  await configure(playground, WAL_SETTINGS);
  if (needsBackup) await prepareBackups(playground);
  const { primary } = await rolesOf(playground);
  const megabytes = await fill(playground, primary, shape);
  await makeTables(playground, primary.name);
  await untilComplete(playground, signal);
  await saveEverywhere(playground, signal);
  print(`the databases have ${megabytes} MB`);
  const silence = await silenceOf(playground);
  if (silence !== undefined) print(describeSilence(silence));
  const steps = await Steps.start(playground, options);
  const jobs = new Jobs(playground, steps, signal);
  try {
    for (const step of sizeSteps) {
      if (step === 'patroni' || !(step === 'backup' ? needsBackup : only.includes(step))) continue;
      for (let left = step === 'switchover' || step === 'rejoin' ? runs : 1; left > 0; left--) {
        await jobs[step]();
        await untilComplete(playground, signal);
      }
    }
  } finally {
    await steps.stop();
  }
  await untilComplete(playground, signal);
  for (const { name } of await playground.hosts('postgres')) {
    const { lost } = lostAndDoubt(steps.acks, [], await idsOnNode(playground, name));
    if (lost.length > 0) throw new Error(`${name} lacks ${lost.length} acknowledged rows`);
  }
  await requireSameBooks(playground);
  print(`every member has all ${steps.acks.length} acknowledged rows, and the same balances`);
  return { megabytes, acknowledged: steps.acks.length, silence_timeout_ms: silence, steps: steps.figures };
}
