import { type ChildProcess, spawn } from 'node:child_process';
import { constants } from 'node:os';
import type { Readable } from 'node:stream';
import { PlaygroundError } from './errors.js';

export interface RunOptions {
  /** After this time the whole process group is killed with SIGKILL. */
  readonly timeoutMs: number;
  readonly signal?: AbortSignal | undefined;
  readonly input?: string | undefined;
  readonly environment?: NodeJS.ProcessEnv | undefined;
}

export interface RunResult {
  /** The exit status, or 128 + N if signal N killed the program, as in a shell. */
  readonly status: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** Adds the sbin folders to PATH, because `su` and cron leave them out. */
export function toolEnvironment(environment: NodeJS.ProcessEnv = process.env): NodeJS.ProcessEnv {
  return { ...environment, PATH: `${environment['PATH'] ?? '/usr/bin:/bin'}:/usr/sbin:/sbin` };
}

/** The environment for commands that run on a playground host. Only TERM is inherited from the caller. */
export function cleanEnvironment(): Record<string, string> {
  return {
    PATH: '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin',
    HOME: '/root',
    LANG: 'C.UTF-8',
    TERM: process.env['TERM'] ?? 'dumb',
  };
}

/**
 * Run a program to completion and return its output.
 * @throws PlaygroundError if the program takes longer than timeoutMs. Also throws if options.signal is aborted, or if
 * the program cannot be started.
 */
export async function run(file: string, args: readonly string[], options: RunOptions): Promise<RunResult> {
  options.signal?.throwIfAborted();
  const child = spawn(file, args, {
    detached: true,
    stdio: ['pipe', 'pipe', 'pipe'],
    env: options.environment ?? toolEnvironment(),
  });
  child.stdin.on('error', () => {
    // The program exited without reading its input. Its exit status explains why.
  });
  child.stdin.end(options.input ?? '');
  return collect(child, [file, ...args].join(' '), options);
}

/**
 * Wait until a child process exits, and return its output. The child must be the leader of a process group, because a
 * timeout kills the whole group.
 */
export async function collect(
  child: ChildProcess,
  title: string,
  options: Pick<RunOptions, 'timeoutMs' | 'signal'>,
): Promise<RunResult> {
  const output = [gather(child.stdout), gather(child.stderr)] as const;
  const timeout = AbortSignal.timeout(options.timeoutMs);
  const stop = options.signal === undefined ? timeout : AbortSignal.any([timeout, options.signal]);
  const kill = (): void => killGroup(child, 'SIGKILL');
  stop.addEventListener('abort', kill, { once: true });
  try {
    const status = await new Promise<number>((resolve, reject) => {
      child.once('error', reject);
      child.once('close', (code, signal) => resolve(code ?? 128 + signalNumber(signal)));
    });
    options.signal?.throwIfAborted();
    if (timeout.aborted) {
      throw new PlaygroundError(`'${title}' took longer than ${options.timeoutMs} ms and was killed`);
    }
    return { status, stdout: output[0](), stderr: output[1]() };
  } finally {
    stop.removeEventListener('abort', kill);
  }
}

/** Send a signal to the whole process group of a detached child. Does nothing if the child has exited. */
export function killGroup(child: ChildProcess, signal: NodeJS.Signals | number): void {
  if (child.pid === undefined || child.exitCode !== null || child.signalCode !== null) return;
  signalIfThere(-child.pid, signal);
}

/** @returns false if the process does not exist */
export function signalIfThere(pid: number, signal: NodeJS.Signals | number): boolean {
  try {
    process.kill(pid, signal);
    return true;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ESRCH') return false;
    throw error;
  }
}

function gather(stream: Readable | null): () => string {
  const chunks: Buffer[] = [];
  stream?.on('data', (chunk: Buffer) => chunks.push(chunk));
  return () => Buffer.concat(chunks).toString('utf8');
}

/** Like run(), but returns only stdout, and throws an error if the exit status is not 0. */
export async function runChecked(
  file: string,
  args: readonly string[],
  options: RunOptions,
): Promise<string> {
  const result = await run(file, args, options);
  if (result.status === 0) return result.stdout;
  const lastLine = (result.stderr.trim() || result.stdout.trim()).split('\n').at(-1) ?? '';
  throw new PlaygroundError(
    `'${[file, ...args].join(' ')}' exited with status ${result.status}: ${lastLine}`,
  );
}

export function signalNumber(signal: NodeJS.Signals | null): number {
  return signal === null ? 0 : constants.signals[signal];
}
