import { parseArgs } from 'node:util';
import { messageOf, PlaygroundError } from '../errors.js';
import { clusterNames, type ClusterName } from '../clusters/kinds.js';
import { diskNames, type DiskName } from '../hardware.js';
import { type AgentName, agentNames } from '../plan.js';
import type { DiskKind, PatroniSettings } from '../world-config.js';

export interface Arguments {
  readonly command: CommandName;
  readonly positionals: readonly string[];
  readonly name: string;
  readonly nodes: number;
  readonly cluster: ClusterName;
  /** The number of application hosts. If undefined, the default for this kind of cluster applies. */
  readonly apps: number | undefined;
  readonly agent: AgentName | undefined;
  readonly patroni: PatroniSettings | undefined;
  readonly release: string | undefined;
  readonly disks: DiskKind;
  readonly only: DiskName | undefined;
  readonly timeoutMs: number;
  readonly json: boolean;
  readonly keepOnFailure: boolean;
  /** If set, `up` boots full Debian hosts with systemd. With 'installed', it also installs a pgcm cluster on them. */
  readonly hosts: 'installed' | 'empty' | undefined;
  /** Whether these hosts imitate Rocky Linux. */
  readonly rhel: boolean;
}

/** The options of each command, and how many arguments the command takes. Every command also has --name and --help. */
const commands = {
  up: {
    options: [
      ...['cluster', 'nodes', 'apps', 'agent', 'patroni', 'release', 'timeout', 'keep-on-failure'],
      ...['installed', 'empty', 'rhel', 'disks'],
    ],
    ...{ least: 0, most: 0, usage: 'up' },
  },
  down: { options: [], least: 0, most: 0, usage: 'down' },
  status: { options: ['json'], least: 0, most: 0, usage: 'status' },
  exec: { options: [], least: 1, most: Infinity, usage: 'exec NODE [CMD...]' },
  psql: { options: [], least: 1, most: Infinity, usage: 'psql NODE [ARGS...]' },
  add: { options: [], least: 1, most: 1, usage: 'add NODE' },
  kill: { options: [], least: 1, most: 1, usage: 'kill NODE' },
  start: { options: [], least: 1, most: 1, usage: 'start NODE' },
  cut: { options: [], least: 1, most: 1, usage: 'cut NODE' },
  heal: { options: [], least: 1, most: 1, usage: 'heal NODE' },
  drop: { options: [], least: 2, most: 2, usage: 'drop NODE PERCENT' },
  pause: { options: [], least: 1, most: 1, usage: 'pause NODE' },
  resume: { options: [], least: 1, most: 1, usage: 'resume NODE' },
  disk: { options: ['only'], least: 2, most: 3, usage: 'disk NODE ok|slow TIME|hang [TIME]|fail' },
  fencing: { options: [], least: 1, most: 1, usage: 'fencing ok|fail' },
  layer: { options: [], least: 1, most: Infinity, usage: 'layer ensure | layer exec -- CMD [ARG...]' },
  purge: { options: [], least: 0, most: 0, usage: 'purge' },
} as const;

export type CommandName = keyof typeof commands;

const optionTypes = {
  name: { type: 'string', default: 'main' },
  cluster: { type: 'string', default: 'pacemaker' },
  nodes: { type: 'string', default: '3' },
  apps: { type: 'string' },
  agent: { type: 'string' },
  patroni: { type: 'string', multiple: true },
  release: { type: 'string' },
  disks: { type: 'string', default: 'keeping' },
  only: { type: 'string' },
  timeout: { type: 'string', default: '180' },
  json: { type: 'boolean', default: false },
  'keep-on-failure': { type: 'boolean', default: false },
  installed: { type: 'boolean', default: false },
  empty: { type: 'boolean', default: false },
  rhel: { type: 'boolean', default: false },
  help: { type: 'boolean', short: 'h', default: false },
} as const;

/** Options that require a specific --cluster. For example, --agent requires --cluster pacemaker. */
const onlyWith = { agent: 'pacemaker', patroni: 'patroni' } as const satisfies Record<string, ClusterName>;

/** The options of `up` that also work with --installed or --empty. */
const onDebianHosts: readonly string[] = ['name', 'release', 'installed', 'empty', 'disks', 'rhel'];

/**
 * @returns 'help' if the user asked for help
 * @throws PlaygroundError (exit status 2) with a one-line message if the command line is wrong
 */
export function parseArguments(argv: readonly string[]): Arguments | 'help' {
  const [own, inner] = splitInner(argv);
  const { values, positionals, tokens } = parse(own);
  if (values.help || positionals[0] === 'help') return 'help';
  const [word, ...rest] = [...positionals, ...inner];
  if (word === undefined) throw wrong('no command was given');
  if (!isCommand(word)) throw wrong(`unknown command '${word}'`);
  const { options, least, most, usage } = commands[word];
  const foreign = tokens.find(
    (token) =>
      token.kind === 'option' &&
      token.name !== 'name' &&
      !(options as readonly string[]).includes(token.name),
  );
  if (foreign?.kind === 'option') throw wrong(`${word} has no option --${foreign.name}`);
  if (rest.length < least || rest.length > most) throw wrong(`usage: ${usage}`);
  const cluster = oneOf('cluster', values.cluster, clusterNames);
  for (const [option, only] of Object.entries(onlyWith)) {
    const isGiven = values[option as keyof typeof onlyWith] !== undefined;
    if (isGiven && cluster !== only) throw wrong(`--${option} works only with --cluster ${only}`);
  }
  if (values.installed && values.empty) throw wrong('--installed and --empty exclude each other');
  const hosts = values.installed ? 'installed' : values.empty ? 'empty' : undefined;
  if (values.rhel && (hosts === undefined || values.release !== undefined || values.disks !== 'keeping'))
    throw wrong('--rhel needs --installed or --empty, and excludes --release and --disks');
  const useless =
    hosts && tokens.find((token) => token.kind === 'option' && !onDebianHosts.includes(token.name));
  if (useless?.kind === 'option') throw wrong(`--${useless.name} does not work with --${hosts}`);
  return {
    command: word,
    positionals: rest,
    name: values.name,
    nodes: wholeNumber('nodes', values.nodes),
    cluster,
    apps: values.apps === undefined ? undefined : wholeNumber('apps', values.apps),
    agent: values.agent === undefined ? undefined : oneOf('agent', values.agent, agentNames),
    patroni: values.patroni === undefined ? undefined : Object.fromEntries(values.patroni.map(setting)),
    release: values.release,
    disks: oneOf('disks', values.disks, ['keeping', 'losing']),
    only: values.only === undefined ? undefined : oneOf('only', values.only, diskNames),
    timeoutMs: wholeNumber('timeout', values.timeout) * 1000,
    json: values.json,
    keepOnFailure: values['keep-on-failure'],
    hosts,
    rhel: values.rhel,
  };
}

/**
 * Splits a command line such as `exec pg01 ls -l` into the arguments of the playground (`exec pg01`) and the command to
 * run (`ls -l`). Otherwise `-l` would be read as an option of the playground.
 */
function splitInner(argv: readonly string[]): [string[], string[]] {
  const words: number[] = [];
  for (let index = 0; index < argv.length && words.length < 2; index++) {
    const word = argv[index] ?? '';
    if (!word.startsWith('-')) words.push(index);
    else if (/^--(name|cluster|nodes|apps|agent|patroni|release|timeout|disks|only)$/.test(word)) index++;
  }
  const [command, node] = words;
  const takesInner = command !== undefined && ['exec', 'psql', 'layer'].includes(argv[command] ?? '');
  if (!takesInner || node === undefined) return [[...argv], []];
  const inner = argv.slice(node + 1);
  return [argv.slice(0, node + 1), inner[0] === '--' ? inner.slice(1) : inner];
}

type Parsed = ReturnType<
  typeof parseArgs<{ options: typeof optionTypes; allowPositionals: true; tokens: true }>
>;

function parse(args: string[]): Parsed {
  try {
    return parseArgs({ args, options: optionTypes, allowPositionals: true, tokens: true });
  } catch (error) {
    throw wrong(messageOf(error).split('. ')[0] ?? '');
  }
}

function isCommand(word: string): word is CommandName {
  return Object.hasOwn(commands, word);
}

function wholeNumber(option: string, text: string): number {
  if (/^\d{1,6}$/.test(text)) return Number(text);
  throw wrong(`--${option}: '${text}' is ${/^\d+$/.test(text) ? 'too large' : 'not a whole number'}`);
}

function oneOf<T extends string>(option: string, text: string, names: readonly T[]): T {
  const found = names.find((name) => name === text);
  if (found !== undefined) return found;
  throw wrong(`--${option}: '${text}' is not ${names.join(' or ')}`);
}

/** Reads the value of --patroni, for example `ttl=20`. */
function setting(text: string): readonly [string, string] {
  const [, name, value] = /^([a-z_]+)=([\w.]+)$/.exec(text) ?? [];
  if (name !== undefined && value !== undefined) return [name, value];
  throw wrong(`--patroni: '${text}' does not have the form NAME=VALUE. An example is ttl=20`);
}

export function wrong(message: string): PlaygroundError {
  return new PlaygroundError(`${message} (see: npm run playground -- --help)`, 2);
}
