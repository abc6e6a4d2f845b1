import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { eventually } from '../support/eventually.js';

const main = fileURLToPath(new URL('../../playground/main.js', import.meta.url));

/** Does the same as `npm run playground -- ARGS`, but does not start npm. */
export class Command {
  output = '';
  private readonly child: ChildProcess;
  private readonly closed: Promise<unknown>;

  constructor(args: readonly string[], environment: NodeJS.ProcessEnv = {}) {
    this.child = spawn(process.execPath, [main, ...args], {
      env: { ...process.env, ...environment },
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    this.closed = once(this.child, 'close');
    for (const stream of [this.child.stdout, this.child.stderr]) {
      stream?.on('data', (chunk: Buffer) => (this.output += chunk.toString()));
    }
  }

  /** @returns the exit status, or null if a signal killed the command */
  async status(): Promise<number | null> {
    await this.closed;
    return this.child.exitCode;
  }

  async signal(signal: NodeJS.Signals): Promise<number | null> {
    this.child.kill(signal);
    return this.status();
  }

  get ended(): boolean {
    return this.child.exitCode !== null || this.child.signalCode !== null;
  }
}

/** Waits until `isSo` returns true, or throws after `timeoutMs`. The error message includes `what`. */
export function until(
  what: string,
  timeoutMs: number,
  isSo: () => boolean | Promise<boolean>,
): Promise<void> {
  return eventually(isSo, { limit: timeoutMs, what });
}

/**
 * Waits until `playground up` has reached `point`. If `point` starts with a slash, it is a file that `up` creates.
 * Otherwise it is a text that `up` prints.
 */
export async function reach(command: Command, point: string, timeoutMs: number): Promise<void> {
  await until(`'playground up' has reached '${point}'`, timeoutMs, () => {
    if (command.ended)
      throw new Error(`'playground up' exited before it reached '${point}'. Its output:\n${command.output}`);
    return point.startsWith('/') ? existsSync(point) : command.output.includes(point);
  });
}
