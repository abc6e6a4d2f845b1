import { spawn } from 'node:child_process';
import { kill } from 'node:process';
import type { Readable } from 'node:stream';
import { PgcmError } from '../domain/errors.js';
import { effortOf, familyOf } from './effort.js';
import { watchProgress, type Advancing, type Gauge } from './time/advancing.js';
import { abortError } from './time/deadline.js';
import { describeLimit, spanOf } from './time/limits.js';
import type { Limit, Milliseconds } from '../domain/time.js';
import { startTimer } from './time/clock.js';
import { makeOrdinary } from './service-children.js';

/** How long to wait for a killed program to exit. */
const KILL_GRACE: Milliseconds = 500;

/** For a program whose work grows with the data or the disk. The default gauge is the effort of its processes. */
export interface WhileAdvancing {
  readonly advancing: Partial<Omit<Advancing, 'what'>>;
  /** Makes the gauge, for a program whose effort does not tell in every phase whether it advances. */
  readonly gaugeFrom?: (effort: Gauge) => Gauge;
}

export const WHILE_ADVANCING: WhileAdvancing = { advancing: {} };

export interface ExecOptions {
  readonly signal: AbortSignal;
  readonly timeout: Limit | WhileAdvancing;
  /** The program is killed if its stdout or its stderr exceeds this many characters. */
  readonly maxOutput?: number;
  /** Instead of killing the program, keeps only the last `maxOutput` characters. */
  readonly keepsEnd?: boolean;
  /** Text to send to the program's standard input. */
  readonly input?: string | Buffer;
  /** The encoding of stdout. With `latin1`, Buffer.from(stdout, 'latin1') gives the exact bytes. Default: `utf8`. */
  readonly encoding?: 'utf8' | 'latin1';
  /** Replaces the environment of this process. Unlike arguments, it is hidden from other users. */
  readonly environment?: Readonly<Record<string, string | undefined>>;
  /** A label for the command in error messages. Default: the program with its arguments. */
  readonly what?: string;
  /** Gets each complete line of stdout, which is then not kept. */
  readonly onLine?: (line: string) => void;
  /** Called with each chunk that the program writes to stderr, also if the program is then killed. */
  readonly onError?: (text: string) => void;
}

export interface ExecResult {
  readonly stdout: string;
  readonly stderr: string;
  readonly status: number;
}

/**
 * Runs a program without a shell and waits for it to exit. After a timeout or an abort, kills its whole process group.
 *
 * @throws PgcmError with one of these codes:
 * - `unavailable` if the program cannot be started or dies from a signal
 * - `timed-out` after a timeout
 * - `aborted` after an abort
 * - `invalid-answer` if the output exceeds maxOutput (default: about 4 million characters)
 */
export function exec(file: string, args: readonly string[], options: ExecOptions): Promise<ExecResult> {
  const what = nameOf(file, args, options);
  const { signal, timeout, maxOutput = 4 * 1024 * 1024 } = options;
  if (signal.aborted) return Promise.reject(abortError(signal, what));
  return new Promise((resolve, reject) => {
    // `detached` creates a process group, which can be killed as a whole.
    const stdin = options.input === undefined ? 'ignore' : 'pipe';
    const child = spawn(file, args, {
      stdio: [stdin, 'pipe', 'pipe'],
      detached: true,
      env: options.environment,
    });
    makeOrdinary(child.pid);
    // Ignore write errors: the program may exit before it has read all its input.
    child.stdin?.on('error', () => undefined).end(options.input);
    // If this process has run out of file descriptors, the pipes are undefined. Node's type declarations omit this
    // case.
    const pipes: Partial<Record<'stdout' | 'stderr', Readable | null>> = child;
    let ended: PgcmError | undefined;
    const settle = (finish: () => void): void => {
      endLimit();
      signal.removeEventListener('abort', onAbort);
      finish();
    };
    child.on('error', (cause) =>
      settle(() => reject(new PgcmError('unavailable', `${what}: cannot be started`, { cause }))),
    );
    const end = (error: PgcmError): void => {
      if (ended !== undefined) return;
      ended = error;
      if (child.pid !== undefined) killGroup(child.pid);
      pipes.stdout?.destroy();
      // Keep reading stderr, because its last lines tell the caller how far the program got. But stop reading after
      // KILL_GRACE, because a process may survive the kill and keep stderr open. This happens if the program is stuck
      // in disk I/O, or has a child in another process group.
      const giveUp = (): void => {
        pipes.stderr?.destroy();
        child.unref();
        settle(() => reject(error));
      };
      // If pgcm's event loop was blocked, the timer below may fire before Node.js has read the rest of stderr.
      // setImmediate gives Node.js a chance to read the rest before giveUp closes the pipe.
      setTimeout(() => setImmediate(giveUp), KILL_GRACE).unref();
    };
    const endLimit = enforce(timeout, what, child.pid, end);
    const onAbort = (): void => end(abortError(signal, what));
    signal.addEventListener('abort', onAbort, { once: true });

    const output = { stdout: '', stderr: '' };
    for (const name of ['stdout', 'stderr'] as const) {
      const encoding = name === 'stdout' ? options.encoding : undefined;
      pipes[name]?.setEncoding(encoding ?? 'utf8').on('data', (chunk: string) => {
        output[name] += chunk;
        if (name === 'stderr') options.onError?.(chunk);
        else if (options.onLine !== undefined) {
          const lines = output.stdout.split('\n');
          output.stdout = lines.pop() ?? '';
          for (const line of lines) options.onLine(line);
        }
        if (options.keepsEnd === true) output[name] = output[name].slice(-maxOutput);
        if (output[name].length > maxOutput) {
          pipes[name]?.destroy();
          end(
            new PgcmError(
              'invalid-answer',
              `${what}: killed by pgcm, because it printed more than ${maxOutput} characters`,
            ),
          );
        }
      });
    }
    // If the program died from a signal, kill its children too. Otherwise they could keep the pipes open.
    child.on('exit', (status) => {
      if (status === null && child.pid !== undefined) killGroup(child.pid);
    });
    child.on('close', (status, killedBy) =>
      settle(() => {
        if (ended) reject(ended);
        else if (status === null)
          reject(new PgcmError('unavailable', `${what}: terminated by signal ${killedBy}`));
        else resolve({ ...output, status });
      }),
    );
  });
}

/** @returns a function that lifts the limit */
function enforce(
  limit: ExecOptions['timeout'],
  what: string,
  pid: number | undefined,
  end: (error: PgcmError) => void,
): () => void {
  if (typeof limit === 'object' && 'advancing' in limit) {
    const effort = effortOf(() => (pid === undefined ? [] : familyOf(pid)));
    const gauge = limit.gaugeFrom?.(effort) ?? effort;
    return watchProgress({ what: `${what}: killed by pgcm`, gauge, ...limit.advancing }, end);
  }
  const late = (): void =>
    end(
      new PgcmError(
        'timed-out',
        `${what}: killed by pgcm, because it did not exit within ${describeLimit(limit)}`,
      ),
    );
  return startTimer(spanOf(limit), late);
}

function nameOf(file: string, args: readonly string[], { what }: ExecOptions): string {
  return what ?? [file, ...args].join(' ');
}

function killGroup(pid: number): void {
  try {
    kill(-pid, 'SIGKILL');
  } catch {
    // ESRCH: the program has already exited.
  }
}

/** Like exec, but throws if the exit status is not 0. The error quotes the output. */
export async function execOk(
  file: string,
  args: readonly string[],
  options: ExecOptions,
): Promise<ExecResult> {
  const result = await exec(file, args, options);
  if (result.status === 0) return result;
  const said = (result.stderr.trim() || result.stdout.trim() || 'the program printed nothing').slice(0, 400);
  throw new PgcmError('unavailable', `${nameOf(file, args, options)}: exit status ${result.status}: ${said}`);
}
