import { execFileSync, spawn, type ChildProcess } from 'node:child_process';
import { chownSync, mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { signalChild } from '../support/freeze.js';

const returnedPorts = new Set<number>();

/**
 * Finds a TCP port that is currently free on 127.0.0.1. Never returns the same port twice, because the server for an
 * earlier port may not listen yet.
 */
export async function freePort(): Promise<number> {
  const server = createServer();
  await new Promise<void>((resolve, reject) => {
    server.once('error', reject).listen(0, '127.0.0.1', resolve);
  });
  const address = server.address();
  await new Promise((resolve) => server.close(resolve));
  if (address === null || typeof address === 'string') throw new Error('the system assigned no TCP port');
  if (returnedPorts.has(address.port)) return freePort();
  returnedPorts.add(address.port);
  return address.port;
}

export interface Identity {
  readonly uid: number;
  readonly gid: number;
}

let postgres: Identity | undefined;

/**
 * PostgreSQL and PgBouncer refuse to run as root. So if the tests run as root, these servers run as the user postgres,
 * and this function returns that user's uid and gid. Otherwise, it returns undefined.
 */
export function serverIdentity(): Identity | undefined {
  if (process.getuid?.() !== 0) return undefined;
  const id = (flag: string): number => Number(execFileSync('id', [flag, 'postgres'], { encoding: 'utf8' }));
  return (postgres ??= { uid: id('-u'), gid: id('-g') });
}

/**
 * Switches this test process from root to the OS user postgres. On a database host, pgcm also runs as postgres. Call
 * this function before the first test. Each test file has its own process, so the other test files still run as root.
 */
export function becomeServerUser(): void {
  const identity = serverIdentity();
  if (identity === undefined) return;
  process.setgroups?.([identity.gid]);
  process.setgid?.(identity.gid);
  process.setuid?.(identity.uid);
  // PostgreSQL's programs look for passwords and certificates in $HOME. After setuid(), $HOME still points to root's
  // home folder, which the user postgres cannot read.
  process.env['HOME'] = tmpdir();
}

/** Makes a folder for the files of a server. Its path is short, because a unix socket path has at most 107 bytes. */
export function serverFolder(name: string, parent = tmpdir()): { readonly path: string; remove(): void } {
  const path = mkdtempSync(join(parent, `pgcm-${name}-`));
  const identity = serverIdentity();
  if (identity !== undefined) chownSync(path, identity.uid, identity.gid);
  return { path, remove: () => rmSync(path, { recursive: true, force: true }) };
}

/** A server that runs as a child process. Its output is captured, so that a failing test can show it. */
export class ServerProcess {
  readonly #child: ChildProcess;
  readonly #ended: Promise<void>;
  #output = '';

  constructor(file: string, args: readonly string[]) {
    // With `--pdeathsig`, the kernel kills the server if the test process dies without cleaning up.
    this.#child = spawn('setpriv', ['--pdeathsig', 'KILL', '--', file, ...args], {
      ...serverIdentity(),
      stdio: ['ignore', 'pipe', 'pipe'],
      cwd: '/',
    });
    for (const stream of [this.#child.stdout, this.#child.stderr]) {
      stream?.setEncoding('utf8').on('data', (chunk: string) => (this.#output += chunk));
    }
    this.#ended = new Promise((resolve) => {
      this.#child.once('error', (error) => {
        this.#output += error.message;
        resolve();
      });
      this.#child.once('exit', () => resolve());
    });
  }

  get pid(): number {
    if (this.#child.pid === undefined) throw new Error(`the server could not be started: ${this.#output}`);
    return this.#child.pid;
  }

  get output(): string {
    return this.#output;
  }

  get running(): boolean {
    return this.#child.pid !== undefined && this.#child.exitCode === null && this.#child.signalCode === null;
  }

  signal(name: NodeJS.Signals): void {
    signalChild(this.#child, name);
  }

  /** Sends a signal, and waits until the process has exited. If this takes longer than `limit` ms, sends SIGKILL. */
  async end(name: NodeJS.Signals, limit = 10_000): Promise<void> {
    if (!this.running) return;
    this.signal(name);
    // The test may have frozen the process with SIGSTOP. The process then handles the signal only after SIGCONT.
    this.signal('SIGCONT');
    const timer = setTimeout(() => this.signal('SIGKILL'), limit);
    await this.#ended;
    clearTimeout(timer);
  }
}
