import { parseArgs } from 'node:util';
import type { Arena } from './arenas.js';
import { arenas, isArena, runArena } from './arenas.js';
import type { Rule } from './rules.js';
import { isRule, rules } from './rules.js';
import { sizeOf, storyLines } from './story.js';
import type { Bounds, Faults } from './world.js';

const help = `Usage: npm run model -- [OPTIONS]

This program checks the protocol that decides which node may become the primary (docs/developers/model.md). It simulates a small
cluster and tries every possible order of events, up to the limits below. If an acknowledged commit can get lost, or if
the cluster can get stuck, the program prints the shortest sequence of events that causes this problem.

Options
  --arena NAME       the preset cluster to simulate: ${Object.keys(arenas).join(', ')}
                     (default: pair). The options below override the preset.
  --without RULE     leave out a rule of the protocol, to see why this rule is needed; --list shows all rules
  --members N        number of Postgres nodes, 2 to 4
  --standbys N       number of synchronous standbys (the setting sync-standbys), 1 to 3
  --commits N        number of commits that clients make, up to 6
  --timelines N      highest timeline number, up to 7
  --strict           use sync-mode=strict
  --faults LIST      what can go wrong, separated by commas:
                       crash      all processes of PostgreSQL die
                       orphans    the postmaster dies, but its child processes keep running
                       cut        a replication connection breaks
                       successor  pgcm supervise freezes, and a new process replaces it
                       unfenced   a member is promoted while the old primary is running
                       move       the primary is demoted for a switchover
                       restore    etcd is restored from a backup
                       doubt=N    up to N etcd writes at a time have an unknown outcome
                       losses=N   up to N members are lost permanently
  --depth N          maximum length of a sequence of events
  --states N         maximum number of states to explore; a million states need about 1 GB of memory
  --safety           look only for lost commits, not for clusters that get stuck
  --list             list the preset clusters and the rules
  --help             show this text

Exit status
  0  no problem was found
  1  a problem was found
  2  the command line is wrong
`;

const options = {
  arena: { type: 'string', default: 'pair' },
  without: { type: 'string', multiple: true },
  members: { type: 'string' },
  standbys: { type: 'string' },
  commits: { type: 'string' },
  timelines: { type: 'string' },
  depth: { type: 'string' },
  states: { type: 'string' },
  strict: { type: 'boolean' },
  safety: { type: 'boolean' },
  faults: { type: 'string' },
  list: { type: 'boolean' },
  help: { type: 'boolean', short: 'h' },
} as const;

class WrongUsage extends Error {}

function main(args: readonly string[]): number {
  const { values } = parseArgs({ args: [...args], options });
  if (values.help === true) return print(help);
  if (values.list === true) return print(list());
  if (!isArena(values.arena))
    throw new WrongUsage(`--arena: '${values.arena}' is not one of ${Object.keys(arenas).join(', ')}`);
  const arena = changed(arenas[values.arena], values);
  const without = (values.without ?? []).map((text): Rule => {
    if (isRule(text)) return text;
    throw new WrongUsage(`--without: '${text}' is not one of ${Object.keys(rules).join(', ')}`);
  });
  print(`${JSON.stringify(arena.bounds)}\n`);
  const run = runArena(arena, without);
  print(`${storyLines(run).join('\n')}\n${sizeOf(run)}\n`);
  return run.exploration.finding.kind === 'nothing' ? 0 : 1;
}

interface Values {
  readonly members?: string | undefined;
  readonly standbys?: string | undefined;
  readonly commits?: string | undefined;
  readonly timelines?: string | undefined;
  readonly depth?: string | undefined;
  readonly states?: string | undefined;
  readonly strict?: boolean | undefined;
  readonly safety?: boolean | undefined;
  readonly faults?: string | undefined;
}

function changed(arena: Arena, values: Values): Arena {
  const { bounds, limits } = arena;
  const members = number(values.members, 'members', 2, 4) ?? bounds.members;
  const standbys = number(values.standbys, 'standbys', 1, 3) ?? bounds.standbys;
  const isSameSize = members === bounds.members && standbys === bounds.standbys;
  const changedBounds: Bounds = {
    members,
    standbys,
    commits: number(values.commits, 'commits', 0, 6) ?? bounds.commits,
    timelines: number(values.timelines, 'timelines', 1, 7) ?? bounds.timelines,
    strict: values.strict ?? bounds.strict,
    faults: values.faults === undefined ? bounds.faults : faults(values.faults),
  };
  return {
    ...arena,
    bounds: changedBounds,
    entitled: isSameSize ? arena.entitled : [(2 << Math.min(standbys, members - 1)) - 1],
    liveness: arena.liveness && values.safety !== true,
    limits: {
      states: number(values.states, 'states', 1, 16_000_000) ?? limits.states,
      depth: number(values.depth, 'depth', 1, 1000) ?? limits.depth,
    },
  };
}

function number(text: string | undefined, name: string, least: number, most: number): number | undefined {
  if (text === undefined) return undefined;
  const value = Number(text);
  if (Number.isInteger(value) && value >= least && value <= most) return value;
  throw new WrongUsage(`--${name}: '${text}' is not a whole number from ${least} to ${most}`);
}

function faults(text: string): Faults {
  const words = new Map(text.split(',').map((word) => splitWord(word)));
  const result: Faults = {
    crash: words.has('crash'),
    orphans: words.has('orphans'),
    cut: words.has('cut'),
    doubt: number(words.get('doubt'), 'faults doubt', 0, 4) ?? 0,
    successor: words.has('successor'),
    unfenced: words.has('unfenced'),
    move: words.has('move'),
    restore: words.has('restore'),
    losses: number(words.get('losses'), 'faults losses', 0, 4) ?? 0,
  };
  const unknown = [...words.keys()].filter((word) => word !== '' && !Object.hasOwn(result, word));
  if (unknown.length > 0) throw new WrongUsage(`--faults: these faults do not exist: ${unknown.join(', ')}`);
  return result;
}

function splitWord(word: string): readonly [string, string] {
  const [name = '', value = '1'] = word.split('=');
  return [name, value];
}

function list(): string {
  const lines = [
    ...Object.entries(arenas).map(([name, { about }]) => `arena ${name.padEnd(12)} ${about}`),
    ...Object.entries(rules).map(([name, text]) => `rule  ${name.padEnd(12)} ${text}`),
  ];
  return `${lines.join('\n')}\n`;
}

function print(text: string): 0 {
  process.stdout.write(text);
  return 0;
}

try {
  process.exitCode = main(process.argv.slice(2));
} catch (error) {
  const isUsage = error instanceof WrongUsage || (error instanceof TypeError && 'code' in error);
  if (!isUsage) throw error;
  process.stderr.write(`${error.message} (see --help)\n`);
  process.exitCode = 2;
}
