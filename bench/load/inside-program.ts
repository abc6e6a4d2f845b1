import type { ChildProcess } from 'node:child_process';
import type { Playground } from '../../playground/client.js';
import { onLine } from '../../playground/lines.js';

const client = 'client01';

export interface Place {
  /** The host on which the program runs. The default is client01. */
  readonly host?: string;
  /** A wrapper command that starts the program, for example one that enters a namespace. */
  readonly through?: readonly string[];
  /** Command-line options for Node.js. */
  readonly flags?: readonly string[];
}

/** A helper program that prints one JSON record per line. It usually runs on a host of the test cluster. */
export class InsideProgram<R extends { readonly kind: string }> {
  readonly records: R[] = [];
  /** Resolves when the program has exited and all its output has been read. */
  readonly ended: Promise<void>;
  #stderr = '';
  #waiting: (() => void)[] = [];

  private constructor(
    private readonly child: ChildProcess,
    private readonly name: string,
  ) {
    child.stderr?.setEncoding('utf8').on('data', (chunk: string) => (this.#stderr += chunk));
    if (child.stdout !== null) onLine(child.stdout, (line) => this.#read(line));
    this.ended = new Promise<void>((resolve, reject) => {
      child.once('error', reject);
      child.once('close', () => {
        resolve();
        this.#wake();
      });
    });
    this.ended.catch(() => this.#wake());
  }

  /**
   * Starts a program. `name` is either a file name in bench/inside, or a path relative to dist/. In both cases, omit
   * the extension `.js`. The last argument says where and how the program runs.
   */
  static async start<R extends { readonly kind: string }>(
    playground: Playground,
    name: string,
    config: unknown,
    { host = client, through = [], flags = [] }: Place = {},
  ): Promise<InsideProgram<R>> {
    const file = `/opt/pgcm/dist/${name.includes('/') ? name : `bench/inside/${name}`}.js`;
    const child = await playground.spawn(host, [...through, 'node', ...flags, file, JSON.stringify(config)], {
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    return new InsideProgram<R>(child, `${name} on ${host}`);
  }

  /** Wraps a program that is already running. Its standard output and error must be pipes. */
  static of<R extends { readonly kind: string }>(child: ChildProcess, name: string): InsideProgram<R> {
    return new InsideProgram<R>(child, name);
  }

  /**
   * Waits until the program prints a record with the given `kind`.
   * @throws if the program exits first, or if the signal is aborted
   */
  async reached(kind: R['kind'], signal: AbortSignal): Promise<void> {
    const wake = (): void => this.#wake();
    signal.addEventListener('abort', wake);
    try {
      while (!this.records.some((record) => record.kind === kind)) {
        signal.throwIfAborted();
        if (this.#isOver) throw this.#error(`ended before it reported '${kind}'`);
        await new Promise<void>((resolve) => this.#waiting.push(resolve));
      }
    } finally {
      signal.removeEventListener('abort', wake);
    }
  }

  /** Asks the program to stop, and waits for it to exit. @throws if it exits without printing an `ended` record */
  async stop(timeoutMs: number): Promise<void> {
    this.child.kill('SIGTERM');
    const timer = setTimeout(() => this.kill(), timeoutMs);
    await this.ended.finally(() => clearTimeout(timer));
    if (!this.records.some(({ kind }) => kind === 'ended')) throw this.#error('ended without a final report');
  }

  /** Kills the program. Does nothing if it has already exited. */
  kill(): void {
    this.child.kill('SIGKILL');
  }

  get pid(): number {
    if (this.child.pid === undefined) throw this.#error('was not started');
    return this.child.pid;
  }

  get #isOver(): boolean {
    return this.child.exitCode !== null || this.child.signalCode !== null;
  }

  #error(what: string): Error {
    return new Error(`${this.name} ${what}: ${this.#stderr.trim() || 'no message on stderr'}`);
  }

  #read(line: string): void {
    this.records.push(JSON.parse(line) as R);
    this.#wake();
  }

  #wake(): void {
    for (const resolve of this.#waiting.splice(0)) resolve();
  }
}
