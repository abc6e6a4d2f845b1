import { spawn, type ChildProcessWithoutNullStreams } from 'node:child_process';
import { eventually } from '../support/eventually.js';
import { signalChild } from '../support/freeze.js';

/** A program that runs during a test, and its output so far. */
export class Program {
  readonly #child: ChildProcessWithoutNullStreams;
  #stdout = '';
  #stderr = '';

  constructor(file: string, args: readonly string[]) {
    this.#child = spawn(file, args, { env: { PATH: process.env['PATH'], ETCDCTL_API: '3' } });
    this.#child.stdout.setEncoding('utf8').on('data', (text: string) => (this.#stdout += text));
    this.#child.stderr.setEncoding('utf8').on('data', (text: string) => (this.#stderr += text));
    // Ignore write errors: a test may write to stdin after the program has exited.
    this.#child.stdin.on('error', () => undefined);
  }

  get output(): string {
    return this.#stdout;
  }

  get errors(): string {
    return this.#stderr;
  }

  get ended(): boolean {
    return this.#child.exitCode !== null || this.#child.signalCode !== null;
  }

  /** Waits until the program's stdout matches `pattern`. */
  async prints(pattern: RegExp): Promise<void> {
    await eventually(() => pattern.test(this.#stdout), {
      limit: 30_000,
      what: `the program has printed ${String(pattern)}`,
    });
  }

  write(text: string): void {
    this.#child.stdin.write(text);
  }

  /** Closes the input of the program. */
  end(): void {
    this.#child.stdin.end();
  }

  signal(signal: NodeJS.Signals): void {
    signalChild(this.#child, signal);
  }

  async exit(): Promise<number | null> {
    if (!this.ended) await new Promise((resolve) => this.#child.once('exit', resolve));
    return this.#child.exitCode;
  }

  async kill(): Promise<void> {
    this.#child.kill('SIGCONT');
    this.#child.kill('SIGKILL');
    await this.exit();
  }
}
