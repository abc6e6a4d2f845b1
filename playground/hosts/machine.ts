import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { copyFile, mkdir, readFile, rm, symlink, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { PlaygroundError } from '../errors.js';
import { toolEnvironment, type RunResult } from '../exec.js';
import { cacheRoot, makePrivate, playgroundPaths, repository, script } from '../paths.js';
import { endWorld } from '../world-process.js';
import { GuestAgent } from './guest-agent.js';
import type { Guest, GuestKind } from './guests.js';

/** The addresses are those of qemu's user network. */
const settings = {
  'etc/hostname': 'pg01\n',
  'etc/hosts': '127.0.0.1 localhost\n127.0.1.1 pg01\n',
  'etc/systemd/network/eth0.network':
    '[Match]\nName=eth0\n[Network]\nAddress=10.0.2.15/24\nGateway=10.0.2.2\n',
};

/** Software emulation is about ten times slower than this machine. */
const patientMs = 20 * 60_000;

/** One Debian host in qemu, with its own kernel and disk. */
export class Machine {
  readonly #agent: GuestAgent;
  #qemu: { readonly process: ChildProcess; readonly ended: Promise<unknown> } | undefined;

  private constructor(
    private readonly guest: Guest,
    private readonly folder: string,
  ) {
    this.#agent = new GuestAgent(join(folder, 'agent'));
  }

  /**
   * The machine is still off.
   * @param files more files for its disk: their paths there, and here
   */
  static async create(kind: GuestKind, files: Readonly<Record<string, string>>): Promise<Machine> {
    const environment = process.env;
    const paths = playgroundPaths(`machine-${process.pid}`, environment);
    makePrivate(paths.logs);
    const context = { environment, paths, signal: new AbortController().signal, log: () => undefined };
    const guest = await kind(context).finally(() => endWorld(paths));
    const folder = join(cacheRoot(environment), paths.name);
    makePrivate(folder);
    const place = async (path: string): Promise<string> => {
      await mkdir(dirname(join(folder, 'files', path)), { recursive: true, mode: 0o755 });
      return join(folder, 'files', path);
    };
    for (const [path, text] of Object.entries(settings)) await writeFile(await place(path), text);
    const wanted = await place('etc/systemd/system/multi-user.target.wants/systemd-networkd.service');
    await symlink('/lib/systemd/system/systemd-networkd.service', wanted);
    for (const [path, source] of Object.entries({ ...guest.files, ...files }))
      await copyFile(source, await place(path));
    return new Machine(guest, folder);
  }

  /** Turns the power on, and waits until the machine has booted. */
  async start(): Promise<void> {
    const namespaces = ['--mount', '--pid', '--net', '--fork', '--kill-child', '--propagation', 'private'];
    const { root, tools, qemu } = this.guest;
    const command = ['unshare', ...namespaces, 'sh', script('machine.sh'), root, tools, this.folder, ...qemu];
    // With --pdeathsig, the machine ends with this process.
    const child = spawn('setpriv', ['--pdeathsig', 'KILL', ...command], {
      stdio: ['ignore', 'pipe', 'inherit'],
      env: toolEnvironment(),
    });
    child.stdout.resume();
    // The pipe closes only when qemu itself has ended, and has released the disk.
    this.#qemu = { process: child, ended: once(child, 'close') };
    await this.#untilBooted();
  }

  async reboot(): Promise<void> {
    await this.check('systemd-run --on-active=1 --timer-property=AccuracySec=1ms systemctl reboot');
    const boots = async (): Promise<number> => (await this.#output('console')).split('Linux version').length;
    const before = await boots();
    await this.#until('begun another boot', async () => (await boots()) > before);
    await this.#untilBooted();
  }

  /** Cuts the power. All that the machine's kernel has not written to its disk is lost. */
  async kill(): Promise<void> {
    this.#qemu?.process.kill('SIGKILL');
    await this.#qemu?.ended;
  }

  /**
   * Removes the machine. Its console and its logs stay in PGCM_HOST_LOGS, or else in dist/test-results.
   * @param moreLogs a bash script that prints them
   */
  async end(name: string, moreLogs = 'tail --lines +1 /var/log/postgresql/*.log'): Promise<void> {
    const command = `exec 2>&1; journalctl --output short-iso-precise; ${moreLogs}`;
    const logs = await this.#agent.run(command, AbortSignal.timeout(180_000)).then(({ stdout }) => stdout, String); // oxfmt-ignore
    await this.kill();
    const file = join(process.env['PGCM_HOST_LOGS'] || join(repository, 'dist/test-results'), `${name}.log`);
    await mkdir(dirname(file), { recursive: true });
    await writeFile(file, `${await this.#output('console')}\n${logs}`);
    await rm(this.folder, { recursive: true, force: true });
  }

  /** Runs a bash script as root. */
  run(command: string): Promise<RunResult> {
    return this.#agent.run(command, AbortSignal.timeout(patientMs));
  }

  /** @returns the standard output @throws PlaygroundError if the script fails */
  async check(command: string): Promise<string> {
    const { status, stdout, stderr } = await this.run(command);
    if (status !== 0) throw new PlaygroundError(`${command}: exit status ${status}\n${stdout}${stderr}`);
    return stdout.trim();
  }

  /** What programs have written to /dev/ttyS1, which only amd64 has. It outlasts a power cut. */
  portOutput(): Promise<string> {
    return this.#output('port');
  }

  #output(name: 'console' | 'port'): Promise<string> {
    return readFile(join(this.folder, name), 'utf8').catch(() => '');
  }

  async #untilBooted(): Promise<void> {
    await this.#until('booted', () => this.#agent.answers());
    await this.run('systemctl is-system-running --wait');
  }

  async #until(what: string, isDone: () => Promise<boolean>): Promise<void> {
    const limit = AbortSignal.timeout(patientMs);
    while (!(await isDone())) {
      if (limit.aborted || this.#qemu?.process.exitCode !== null) {
        const lines = (await this.#output('console')).split('\n').slice(-20).join('\n');
        throw new PlaygroundError(`the virtual machine has not ${what}. Its console ends with:\n${lines}`);
      }
      await setTimeout(1_000);
    }
  }
}
