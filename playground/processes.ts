import { readdirSync, readFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { basename } from 'node:path';
import { PlaygroundError } from './errors.js';
import { signalIfThere } from './exec.js';
import type { PlaygroundPaths } from './paths.js';

/** A process of a playground. It is recognised by a marker: a special argument on its command line. */
export interface MarkedProcess {
  readonly pid: number;
  readonly argv: readonly string[];
  /** Whether this process is PID 1 of a PID namespace. When it exits, the kernel kills the whole namespace. */
  readonly isInit: boolean;
}

/**
 * These are the only programs to which the playground passes a marker. Another program, such as an editor, may happen
 * to have the marker in its arguments. `npm run playground -- down` must not kill that program.
 */
const markedPrograms = new Set(['unshare', 'sh', 'flock']);

const markerPattern = /^pgcm-playground=([a-z0-9-]+)@(\/.*)$/;

/** Returns the processes of the playground with this `marker`, or of all playgrounds if `marker` is omitted. */
export function findMarked(marker?: string): MarkedProcess[] {
  return readdirSync('/proc')
    .filter((entry) => /^\d+$/.test(entry))
    .flatMap((entry) => describe(Number(entry)) ?? [])
    .filter(({ argv }) => markedPrograms.has(basename(argv[0] ?? '')))
    .filter(({ argv }) =>
      argv.some((arg) => (marker === undefined ? markerPattern.test(arg) : arg === marker)),
    );
}

/**
 * Returns the name and state folder of each user of a layer (a cached set of installed Debian packages). A user is
 * either a playground that is up, or a running `npm run playground -- layer exec` command.
 */
export function layerUsers(): { name: string; directory: string }[] {
  return findMarked()
    .filter((found) => isInitOf(found, 'world-init.sh') || isInitOf(found, 'layer-exec.sh'))
    .flatMap(({ argv }) => {
      const match = argv.map((arg) => markerPattern.exec(arg)).find((found) => found !== null);
      return match?.[1] !== undefined && match[2] !== undefined
        ? [{ name: match[1], directory: match[2] }]
        : [];
    });
}

/**
 * Returns the PID of the playground's init process on this machine, or undefined if the playground is down.
 * The argument `program` names the script that the init process runs.
 */
export function findWorld(paths: PlaygroundPaths, program = 'world-init.sh'): number | undefined {
  return findMarked(paths.marker).find((found) => isInitOf(found, program))?.pid;
}

function isInitOf(found: MarkedProcess, program: string): boolean {
  return found.isInit && basename(found.argv[1] ?? '') === program;
}

function describe(pid: number): MarkedProcess | undefined {
  try {
    const argv = readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0').slice(0, -1);
    if (argv.length === 0) return undefined;
    const numbers =
      /^NSpid:\s*(.*)$/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]?.split(/\s+/) ?? [];
    return { pid, argv, isInit: numbers.length > 1 && numbers.at(-1) === '1' };
  } catch {
    // The process has exited in the meantime.
    return undefined;
  }
}

/**
 * Kills every process with this marker and waits until all are gone.
 *
 * This function works in rounds. It first kills PID 1 of each namespace. The parent process, `unshare`, then reaps its
 * child and normally exits. Later rounds kill whatever is left. They also find newly forked processes, because these
 * inherit the marker.
 *
 * If `keep` is set, the process with that PID is not killed.
 * @returns how many processes were killed
 * @throws PlaygroundError if a process still exists after timeoutMs
 */
export async function endMarked(marker: string, timeoutMs: number, keep?: number): Promise<number> {
  const deadline = performance.now() + timeoutMs;
  const killed = new Set<number>();
  for (;;) {
    const found = findMarked(marker).filter(({ pid }) => pid !== keep);
    if (found.length === 0) return killed.size;
    if (performance.now() > deadline) {
      throw new PlaygroundError(
        `these processes still exist ${timeoutMs} ms after SIGKILL: ${found.map(({ pid, argv }) => `${pid} (${argv.join(' ')})`).join('; ')}`,
      );
    }
    const inits = found.filter(({ isInit }) => isInit);
    for (const { pid } of inits.length > 0 ? inits : found) {
      if (signalIfThere(pid, 'SIGKILL')) killed.add(pid);
    }
    await delay(20);
  }
}
