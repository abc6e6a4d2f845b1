import { spawn } from 'node:child_process';
import {
  closeSync,
  existsSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  rmdirSync,
  rmSync,
} from 'node:fs';
import { basename, dirname, join } from 'node:path';
import type { ControlReply, ControlRequest, WorldStatus } from './protocol.js';
import { createConnection } from 'node:net';
import { messageOf, PlaygroundError } from './errors.js';
import { toolEnvironment } from './exec.js';
import { removeCgroup } from './hosts/cgroup.js';
import { firstLine } from './lines.js';
import { makePrivate, repository, script, type PlaygroundPaths } from './paths.js';
import { endMarked, findWorld, layerUsers } from './processes.js';
import { readWorldConfig, type WorldConfig, writeWorldConfig } from './world-config.js';

/**
 * Starts and stops the "world" of a playground, and sends requests to it. The world is the set of Linux namespaces in
 * which all simulated hosts run. A daemon inside the world (world/main.ts) switches the hosts on and off.
 */

const namespaces = ['--mount', '--pid', '--net', '--uts', '--ipc', '--fork', '--mount-proc'];
const endDeadlineMs = 30_000;

/** Start the world in the background. It outlives this process, and runs until endWorld() kills it. */
export function startWorld(paths: PlaygroundPaths, config: WorldConfig): void {
  makePrivate(paths.world);
  // Write the configuration file first. endWorld() needs it to find and delete `layerWork` (an overlayfs workdir).
  writeWorldConfig(paths.config, config);
  mkdirSync(config.layerWork, { recursive: true });
  const log = openSync(join(paths.logs, 'world.log'), 'a');
  try {
    const daemon = [process.execPath, join(repository, 'dist/playground/world/main.js'), paths.config];
    const child = spawn(
      'unshare',
      [...namespaces, '--propagation', 'private', 'sh', script('world-init.sh'), paths.marker, ...daemon],
      { detached: true, cwd: '/', stdio: ['ignore', log, log], env: toolEnvironment() },
    );
    child.unref();
  } finally {
    closeSync(log);
  }
}

/**
 * Kill all processes of this playground, and delete its files. This works in any state of the playground.
 * @returns false if there was no such playground
 */
export async function endWorld(paths: PlaygroundPaths): Promise<boolean> {
  const existed = existsSync(paths.directory);
  const killed = await endMarked(paths.marker, endDeadlineMs);
  removeLayerWork(paths);
  await removeCgroup(paths);
  // This recursive delete is safe: file systems that the world mounted here are visible only in its own namespace.
  rmSync(paths.directory, { recursive: true, force: true });
  removeIfEmpty(dirname(paths.directory));
  return existed || killed > 0;
}

/** Clean up after a reboot, or after `playground up` was killed. The caller must hold the lock of this playground. */
export async function clearLeftovers(paths: PlaygroundPaths, lockHolder: number | undefined): Promise<void> {
  await endMarked(paths.marker, endDeadlineMs, lockHolder);
  removeLayerWork(paths);
  for (const entry of readdirSync(paths.directory)) {
    if (entry !== basename(paths.lock))
      rmSync(join(paths.directory, entry), { recursive: true, force: true });
  }
}

function removeLayerWork(paths: PlaygroundPaths): void {
  try {
    rmSync(readWorldConfig(paths.config).layerWork, { recursive: true, force: true });
  } catch (error) {
    // A missing or incomplete configuration file means that `playground up` was killed before it created `layerWork`.
    // So there is nothing to delete.
    if (error instanceof SyntaxError || (error as NodeJS.ErrnoException).code === 'ENOENT') return;
    throw error;
  }
}

function removeIfEmpty(folder: string): void {
  try {
    rmdirSync(folder);
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code !== 'ENOTEMPTY' && code !== 'ENOENT' && code !== 'EBUSY') throw error;
  }
}

/**
 * @returns the PID of the world's first process, as seen from outside the world
 * @throws PlaygroundError if the playground is not up
 */
export function requireWorld(paths: PlaygroundPaths): number {
  const world = findWorld(paths);
  if (world === undefined) {
    const others = layerUsers()
      .filter(({ directory }) => dirname(directory) === dirname(paths.directory))
      .map(({ name }) => name);
    const hint =
      others.length === 0
        ? `Start it with: npm run playground -- --name ${paths.name} up`
        : `To use another playground, add one of these options: ${others.map((name) => `--name ${name}`).join(', ')}`;
    throw new PlaygroundError(`no playground '${paths.name}' is up. ${hint}`);
  }
  return world;
}

/**
 * Send a request to the daemon in the world.
 * @throws PlaygroundError if the daemon reports an error, or does not answer within timeoutMs
 */
export async function ask(
  paths: PlaygroundPaths,
  request: ControlRequest,
  timeoutMs: number,
  signal?: AbortSignal,
): Promise<WorldStatus> {
  const deadline = AbortSignal.timeout(timeoutMs);
  const stop = signal === undefined ? deadline : AbortSignal.any([deadline, signal]);
  let line: string;
  try {
    line = await exchange(paths.controlSocket, JSON.stringify(request), stop);
  } catch (error) {
    signal?.throwIfAborted();
    const why = deadline.aborted ? `no answer within ${timeoutMs} ms` : messageOf(error);
    throw new PlaygroundError(
      `playground '${paths.name}': the request '${request.command}' failed: ${why}`,
      1,
      {
        cause: error,
      },
    );
  }
  const reply = JSON.parse(line) as ControlReply;
  if (!reply.ok) {
    throw new PlaygroundError(
      `playground '${paths.name}': the request '${request.command}' failed: ${reply.error}`,
    );
  }
  return reply.world;
}

function exchange(path: string, request: string, signal: AbortSignal): Promise<string> {
  return new Promise((resolve, reject) => {
    signal.throwIfAborted();
    const socket = createConnection(path, () => socket.write(`${request}\n`));
    const abort = (): void => void socket.destroy(new Error('aborted'));
    signal.addEventListener('abort', abort, { once: true });
    socket.once('error', reject);
    socket.once('close', () => {
      signal.removeEventListener('abort', abort);
      reject(new Error('the daemon of the playground closed the connection without an answer'));
    });
    void firstLine(socket).then((line) => {
      resolve(line);
      socket.destroy();
    });
  });
}

/** The last lines of a log of this playground. Empty if the log does not exist. */
export function tailOfLog(paths: PlaygroundPaths, name: string, lines: number): string[] {
  try {
    return readFileSync(join(paths.logs, `${name}.log`), 'utf8')
      .trimEnd()
      .split('\n')
      .slice(-lines);
  } catch {
    return [];
  }
}
