import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { UsageError, wholeNumber } from '../../bench/cli/program.js';
import { repository } from '../../playground/paths.js';
import type { AgentName } from '../../playground/plan.js';
import { clusters, kindsWith, openers, type FaultKind, type TortureCluster } from './kinds.js';
import { mistakeKinds, type MistakeKind } from './mistake-schedule.js';
import { plants } from './plants.js';
import { HIGHEST_SEED } from './random.js';

export const help = `Usage: npm run torture -- [OPTIONS]

This test starts a real cluster on this machine. While clients write to the cluster, the test causes one series of
faults after another. The faults are random and overlap. After each series, the cluster must recover without help.
Then the test checks that every acknowledged row still exists, that all members have the same rows, that two
primaries never acknowledged writes at the same time, and that no session went on without its state
(docs/developers/test-methods.md). The test also makes an
administrator's mistakes, and at the end it restores a base backup from the WAL archive. A failed check is called a violation.

Options
  --minutes N    cause faults for N minutes (default: 10); on a slow machine, up to three times as long
  --seed N       seed that decides which faults happen; reuse the seed of an earlier run to replay its faults;
                 the default is random
  --cluster KIND cluster manager: pacemaker (default) or native; native has no fencing
  --fencing off  test a cluster without fencing (by default, a Pacemaker cluster has fencing)
  --agent NAME   resource agent that runs PostgreSQL: pgcm (default) or stock
  --opener KIND  start each series with this kind of fault; --list shows the possible kinds
  --mistakes LIST
                 the administrator's mistakes: all, none, or kinds with commas between them; --list shows the kinds;
                 the default is all, but none with --agent stock, and with --plant only those that the bug needs
  --plant NAME   put a bug into a copy of pgcm, to check that the test finds it; --list shows all bugs
  --soak         cause no faults, and watch an installed native cluster do its ordinary work for --minutes (default: 60)
  --list         list the kinds of faults and mistakes, and the bugs for --plant
  --out FOLDER   directory for the log of events (default: dist/torture); after a violation, the test also copies the logs
                 of all hosts to this folder
  --name NAME    name of the playground (default: torture)
  --keep         keep the cluster after a violation
  --help         show this text

Exit status
  0  no violation was found
  1  a violation was found, or the test could not run
  2  the command line is wrong
`;

export interface TortureOptions {
  readonly minutes: number;
  readonly seed: number;
  readonly cluster: TortureCluster;
  readonly fencing: boolean;
  readonly agent: AgentName;
  readonly opener: FaultKind | undefined;
  readonly mistakes: readonly MistakeKind[];
  readonly plant: string | undefined;
  readonly out: string;
  readonly name: string;
  readonly keep: boolean;
}

const soakOptions = ['minutes', 'out', 'name', 'keep'] as const;
export type SoakOptions = Pick<TortureOptions, (typeof soakOptions)[number]>;

/** @throws UsageError */
export function parseOptions(
  argv: readonly string[],
): TortureOptions | { readonly soak: SoakOptions } | 'help' | 'list' {
  let values;
  let tokens;
  try {
    ({ values, tokens } = parseArgs({
      tokens: true,
      args: [...argv],
      options: {
        minutes: { type: 'string' },
        soak: { type: 'boolean', default: false },
        seed: { type: 'string' },
        cluster: { type: 'string', default: 'pacemaker' },
        fencing: { type: 'string', default: 'on' },
        agent: { type: 'string', default: 'pgcm' },
        opener: { type: 'string' },
        mistakes: { type: 'string' },
        plant: { type: 'string' },
        list: { type: 'boolean', default: false },
        out: { type: 'string', default: join(repository, 'dist', 'torture') },
        name: { type: 'string', default: 'torture' },
        keep: { type: 'boolean', default: false },
        help: { type: 'boolean', short: 'h', default: false },
      },
    }));
  } catch (error) {
    throw new UsageError(error instanceof Error ? error.message : String(error));
  }
  if (values.help) return 'help';
  if (values.list) return 'list';
  const { agent, plant, out, name, keep } = values;
  if (values.soak) {
    for (const token of tokens)
      if (token.kind === 'option' && !['soak', ...soakOptions].includes(token.name))
        throw new UsageError(`--${token.name} cannot be combined with --soak`);
    return { soak: { minutes: wholeNumber('minutes', values.minutes ?? '60', 1), out, name, keep } };
  }
  if (agent !== 'pgcm' && agent !== 'stock') throw new UsageError(`--agent: '${agent}' is not pgcm or stock`);
  if (values.fencing !== 'on' && values.fencing !== 'off')
    throw new UsageError(`--fencing: '${values.fencing}' is not on or off`);
  const opener = openers.find((kind) => kind === values.opener);
  if (opener !== values.opener)
    throw new UsageError(`--opener: '${values.opener ?? ''}' is not one of ${openers.join(', ')}`);
  const cluster = clusters.find((name) => name === values.cluster);
  if (cluster === undefined)
    throw new UsageError(`--cluster: '${values.cluster}' is not one of ${clusters.join(', ')}`);
  if (opener !== undefined && !kindsWith(cluster).includes(opener))
    throw new UsageError(`--opener: '${opener}' is not possible with --cluster ${cluster}`);
  if (cluster === 'native' && agent === 'stock')
    throw new UsageError(
      '--agent stock needs --cluster pacemaker, because a native cluster has no resource agent',
    );
  const mistakes =
    values.mistakes === undefined ? usualMistakes(agent, plant) : parseMistakes(values.mistakes);
  if (agent === 'stock' && mistakes.length > 0)
    throw new UsageError(
      '--mistakes needs --agent pgcm, because the stock agent does not repair such mistakes',
    );
  return {
    ...{ opener, mistakes, cluster, agent, plant, out, name, keep },
    fencing: cluster === 'pacemaker' && values.fencing === 'on',
    minutes: wholeNumber('minutes', values.minutes ?? '10', 0),
    seed:
      values.seed === undefined ? Date.now() % 1_000_000 : wholeNumber('seed', values.seed, 0, HIGHEST_SEED),
  };
}

/** With a planted bug, other mistakes could hide the bug, or fail the run for another reason. */
function usualMistakes(agent: AgentName, plant: string | undefined): readonly MistakeKind[] {
  if (plant !== undefined) return plants.find(({ name }) => name === plant)?.mistakes ?? [];
  return agent === 'stock' ? [] : mistakeKinds;
}

function parseMistakes(text: string): readonly MistakeKind[] {
  if (text === 'all') return mistakeKinds;
  if (text === 'none') return [];
  const names = text.split(',').map((name) => name.trim());
  const unknown = names.find((name) => !mistakeKinds.some((kind) => kind === name));
  if (unknown !== undefined)
    throw new UsageError(`--mistakes: '${unknown}' is not all, none, or one of ${mistakeKinds.join(', ')}`);
  return mistakeKinds.filter((kind) => names.includes(kind));
}
