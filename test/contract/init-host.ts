import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

const init = fileURLToPath(new URL('../../../docker/init.py', import.meta.url));

/**
 * A Python program for the fake services in the tests. It sends its arguments as one sd_notify message. The first
 * argument has two special values:
 * - `beat` sends READY=1, and then WATCHDOG=1 again and again.
 * - `barrier` sends BARRIER=1, and waits until the receiver has handled this message.
 */
const sayer = `
import os, socket, sys, time
s = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
s.connect(os.environ["NOTIFY_SOCKET"])
if sys.argv[1] == "beat":
    s.send(b"READY=1")
    while True:
        s.send(b"WATCHDOG=1")
        time.sleep(0.05)
if sys.argv[1] == "barrier":
    r, w = os.pipe()
    socket.send_fds(s, [b"BARRIER=1"], [w])
    os.close(w)
    os.read(r, 1)
else:
    s.send("\\n".join(sys.argv[1:]).encode())
`;

/** Runs docker/init.py, the init program of the playground's hosts, as PID 1 in new pid and mount namespaces. */
export class InitHost {
  readonly folder = mkdtempSync(join(tmpdir(), 'pgcm-init-'));
  readonly say = `python3 ${join(this.folder, 'say.py')}`;
  #unshare: ChildProcess | undefined;
  #output = '';
  #ended: Promise<number | null> = Promise.resolve(null);

  constructor() {
    writeFileSync(join(this.folder, 'say.py'), sayer);
  }

  /** @param services the service definitions, in the format of docker/services.toml */
  start(services: string): void {
    writeFileSync(this.file('services.toml'), services);
    this.#unshare = spawn(
      'unshare',
      [
        ...['--pid', '--mount', '--fork', '--kill-child', '--mount-proc', '--propagation', 'private'],
        ...['python3', init, '--services', this.file('services.toml')],
        ...['--run', this.file('run'), '--log', this.file('log')],
      ],
      { stdio: ['ignore', 'pipe', 'pipe'], env: { ...process.env, NODE_KIND: 'postgres' } },
    );
    for (const stream of [this.#unshare.stdout, this.#unshare.stderr]) {
      stream?.setEncoding('utf8').on('data', (chunk: string) => (this.#output += chunk));
    }
    const child = this.#unshare;
    this.#ended = new Promise((resolve) => child.once('close', resolve));
  }

  get output(): string {
    return this.#output;
  }

  /** Resolves to the exit status of the init process. */
  get ended(): Promise<number | null> {
    return this.#ended;
  }

  file(name: string): string {
    return join(this.folder, name);
  }

  read(name: string): string {
    return existsSync(this.file(name)) ? readFileSync(this.file(name), 'utf8').trim() : '';
  }

  /** Returns the lines that the fake services have written to a file. */
  lines(name: string): string[] {
    return this.read(name).split('\n').filter(Boolean);
  }

  pid(service: string): string {
    return this.read(`run/services/${service}/pid`);
  }

  restarts(service: string): number {
    return Number(this.read(`run/services/${service}/restarts`));
  }

  /** Runs a command in the namespaces of init, and returns its stdout. The pids there differ from the pids outside. */
  inside(...argv: readonly string[]): string {
    const result = spawnSync(
      'nsenter',
      ['--target', String(this.#init()), '--pid', '--mount', '--', ...argv],
      { encoding: 'utf8', timeout: 20_000 },
    );
    return result.stdout.trim();
  }

  signal(name: string): void {
    process.kill(this.#init(), name);
  }

  ctl(...words: readonly string[]): { readonly status: number | null; readonly text: string } {
    const argv = [init, '--run', this.file('run'), 'ctl', ...words];
    const result = spawnSync('python3', argv, { encoding: 'utf8', timeout: 20_000 });
    return { status: result.status, text: (result.stdout + result.stderr).trim() };
  }

  /** Kills init and all its services, and removes their files. */
  async remove(): Promise<void> {
    this.#unshare?.kill('SIGKILL');
    await this.#ended;
    rmSync(this.folder, { recursive: true, force: true });
  }

  /** The pid of init outside the namespaces. The init process is the only child of `unshare`. */
  #init(): number {
    const pid = this.#unshare?.pid;
    if (pid === undefined) throw new Error('docker/init.py has not been started');
    return Number(readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8'));
  }
}
