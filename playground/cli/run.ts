import { existsSync, rmSync } from 'node:fs';
import { constants } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { Playground } from '../client.js';
import { asPostgres } from '../cluster.js';
import { messageOf, PlaygroundError } from '../errors.js';
import { Hosts } from '../hosts/hosts.js';
import { takeLock } from '../lock.js';
import { cacheRoot, playgroundPaths, repository, type PlaygroundPaths } from '../paths.js';
import { layerUsers } from '../processes.js';
import { readWorldConfig } from '../world-config.js';
import { endWorld } from '../world-process.js';
import { prepareLayer, runInLayer } from '../layer-exec.js';
import { type Arguments, parseArguments } from './args.js';
import { bootHosts, obeyForHosts } from './debian-hosts.js';
import { enter } from './enter.js';
import { disturb } from './hardware.js';
import { help } from './help.js';
import { printStatus, usageOf } from './status.js';

/** Runs a playground command, and prints errors to stderr. @returns the exit status */
export async function runCommand(argv: readonly string[]): Promise<number> {
  try {
    const args = parseArguments(argv);
    if (args === 'help') {
      process.stdout.write(help);
      return 0;
    }
    return await obey(args);
  } catch (error) {
    const known = error instanceof PlaygroundError;
    console.error(`playground: ${known ? error.message : ((error as Error).stack ?? messageOf(error))}`);
    return known ? error.exitStatus : 1;
  }
}

async function obey(args: Arguments): Promise<number> {
  const [host = '', ...rest] = args.positionals;
  const debianHosts = ['up', 'down', 'layer', 'purge'].includes(args.command)
    ? undefined
    : Hosts.find(args.name);
  if (debianHosts !== undefined) return obeyForHosts(debianHosts, args);
  switch (args.command) {
    case 'up':
      return up(args);
    case 'down':
      return down(args);
    case 'layer':
      return layer(host, rest);
    case 'purge':
      return purge(args);
    case 'status':
      return printStatus(Playground.attach(args.name), args.json);
    case 'exec':
      return enterHost(args.name, host, rest.length > 0 ? rest : ['bash']);
    case 'psql':
      return enterHost(args.name, host, asPostgres('psql', ...rest));
    case 'kill':
    case 'start':
    case 'cut':
    case 'heal':
      await Playground.attach(args.name)[args.command](host);
      return 0;
    case 'disk':
    case 'drop':
    case 'pause':
    case 'resume':
      await disturb(args, () => Playground.attach(args.name));
      return 0;
    case 'add':
      throw new PlaygroundError("'add' works only in a playground started with --installed or --empty", 2);
    case 'fencing':
      if (host !== 'ok' && host !== 'fail') throw new PlaygroundError('usage: fencing ok|fail', 2);
      await Playground.attach(args.name).fencing(host);
      return 0;
  }
}

function enterHost(name: string, host: string, argv: readonly string[]): Promise<number> {
  const playground = Playground.attach(name);
  return enter((foreground) => playground.spawn(host, argv, { stdio: 'inherit', foreground }));
}

async function up(args: Arguments): Promise<number> {
  await preflight();
  const log = stopwatch();
  if (args.hosts !== undefined) {
    await withInterrupt((signal) => bootHosts(args, (line) => console.log(log(line)), signal));
    return 0;
  }
  const playground = await withInterrupt((signal) =>
    Playground.up({ ...args, signal, log: (line) => console.log(log(line)) }),
  );
  console.log(log(`playground '${args.name}' is up`));
  await printStatus(playground, false);
  console.log(await usageOf(playground));
  return 0;
}

/** The first Ctrl-C aborts `action`, so that `action` can clean up. A second Ctrl-C exits immediately. */
async function withInterrupt<T>(action: (signal: AbortSignal) => Promise<T>): Promise<T> {
  const controller = new AbortController();
  const signals = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;
  const interrupt = (signal: NodeJS.Signals): void => {
    if (controller.signal.aborted) process.exit(128 + constants.signals[signal]);
    controller.abort(new PlaygroundError(`the command was ended by ${signal}`));
  };
  for (const signal of signals) process.on(signal, interrupt);
  try {
    return await action(controller.signal);
  } finally {
    for (const signal of signals) process.off(signal, interrupt);
  }
}

async function layer(action: string, argv: readonly string[]): Promise<number> {
  const known = action === 'ensure' ? argv.length === 0 : action === 'exec' && argv.length > 0;
  if (!known) throw new PlaygroundError('usage: layer ensure | layer exec -- CMD [ARG...]', 2);
  await preflight();
  // Print to stderr, because stdout must contain only the output of the user's command.
  const log = (line: string): void => console.error(`packages: ${line}`);
  return withInterrupt(async (signal) => {
    const use = { environment: process.env, log, signal };
    if (action === 'exec') return runInLayer(argv, use);
    await prepareLayer(use);
    log('ready');
    return 0;
  });
}

function stopwatch(): (line: string) => string {
  const start = performance.now();
  return (line) => `${((performance.now() - start) / 1000).toFixed(1).padStart(6)} s  ${line}`;
}

async function down(args: Arguments): Promise<number> {
  const existed = await endWorld(playgroundPaths(args.name, process.env));
  console.log(existed ? `playground '${args.name}' was removed` : `there was no playground '${args.name}'`);
  return 0;
}

async function purge(args: Arguments): Promise<number> {
  await down(args);
  const cache = cacheRoot(process.env);
  const existed = await purgeCache(cache, playgroundPaths(args.name, process.env));
  console.log(existed ? `deleted the package cache ${cache}` : `there was no package cache ${cache}`);
  return 0;
}

/**
 * Deletes the package cache. The cache contains the Debian packages installed for the playground's hosts, and a
 * template data directory for new Postgres nodes.
 * @returns false if there was no cache
 * @throws PlaygroundError if a playground or another command is using the cache
 */
async function purgeCache(cache: string, paths: PlaygroundPaths): Promise<boolean> {
  if (!existsSync(cache)) return false;
  const lock = await takeLock(join(cache, 'lock'), paths.marker, false);
  if (lock === undefined)
    throw new PlaygroundError(
      `cannot delete the package cache ${cache}, because another command is using it. Run \`purge\` again later.`,
    );
  try {
    const users = layerUsers()
      .filter(({ directory }) => readWorldConfig(join(directory, 'world.json')).layer.startsWith(`${cache}/`))
      .map(({ name }) => name);
    if (users.length > 0) {
      throw new PlaygroundError(
        `cannot delete the package cache ${cache}, because these playgrounds use it: ${users.join(', ')}.` +
          ' Remove each of them first: npm run playground -- --name NAME down',
      );
    }
    rmSync(cache, { recursive: true, force: true });
    return true;
  } finally {
    lock.release();
  }
}

/**
 * The exports of playground/preflight.mjs, which checks that this machine can run a playground. That file is plain
 * JavaScript, because it also runs before the project is compiled.
 */
interface Preflight {
  readonly checks: () => string[];
}

/** Checks that this machine can run a playground. If not, throws a PlaygroundError that lists what is missing. */
async function preflight(): Promise<void> {
  const file = pathToFileURL(join(repository, 'playground', 'preflight.mjs'));
  const { checks } = (await import(file.href)) as Preflight;
  const problems = checks();
  if (problems.length > 0) throw new PlaygroundError(problems.join('\nplayground: '));
}
