/** `npm run torture`: injects random faults into a real cluster, and checks that no acknowledged commit is lost. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { runProgram } from '../../bench/cli/program.js';
import { stopwatch } from '../../bench/cluster/with-playground.js';
import { Cluster } from '../acceptance/cluster.js';
import { faultKinds, openers } from './kinds.js';
import { mistakeKinds } from './mistake-schedule.js';
import { help, parseOptions, type TortureOptions } from './options.js';
import { plantInto, plantNamed, plants } from './plants.js';
import { torture, type TortureResult } from './run.js';
import { soak } from './soak/soak.js';

const print = (line: string): void => console.log(line);

process.exitCode = await runProgram('torture', async (signal) => {
  const options = parseOptions(process.argv.slice(2));
  if (options === 'help') print(help);
  else if (options === 'list') list();
  else if ('soak' in options) return report(await soak(options.soak, print, signal));
  else return run(options, signal);
  return 0;
});

function list(): void {
  print(`Kinds of faults: ${faultKinds.join(', ')}`);
  print(`Kinds that can start a series of faults (--opener): ${openers.join(', ')}`);
  print(`Kinds of mistakes (--mistakes): ${mistakeKinds.join(', ')}`);
  print('Bugs for --plant:');
  for (const { name, says, clusters } of plants)
    print(`  ${name.padEnd(24)} ${says} (${clusters.join(', ')})`);
}

async function run(options: TortureOptions, signal: AbortSignal): Promise<number> {
  let repository: string | undefined;
  if (options.plant !== undefined) {
    repository = join(options.out, `planted-${options.name}`);
    plantInto(repository, plantNamed(options.plant, options.cluster));
  }
  const cluster = await Cluster.up(options.name, {
    log: stopwatch(print),
    signal,
    repository,
    cluster: options.cluster,
    agent: options.agent,
    disks: 'losing',
    hasSessions: true,
    fencing: options.fencing ? 'playground' : 'none',
  });
  let keep = false;
  try {
    const result = await torture(cluster, options, print, signal);
    keep = options.keep && result.violations.length > 0;
    print(`The seed was ${options.seed}.`);
    return report(result);
  } finally {
    if (!keep) await cluster.down();
    if (!keep && repository !== undefined) rmSync(repository, { recursive: true, force: true });
  }
}

/** @returns the exit status */
function report({ violations, figures, folder }: TortureResult): number {
  print(JSON.stringify(figures));
  print(
    `${violations.length === 0 ? 'The test found no violation.' : 'THE TEST FOUND VIOLATIONS.'} The files of this run are in ${folder}`,
  );
  return violations.length === 0 ? 0 : 1;
}
