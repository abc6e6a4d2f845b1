import { spawn, spawnSync, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import type { Host } from '../../src/setup/host.js';
import type { InitOptions } from '../../src/setup/init/init-options.js';
import { places } from '../../src/setup/places.js';
import { PACKAGED_ETCD } from '../../src/setup/etcd/binary.js';
import { System, type Access, type SystemRunOptions } from '../../src/setup/system.js';
import { packageFile } from '../../src/util/files/package-root.js';
import { FakeLog } from '../fakes/log.js';
import { forever } from './etcd-support.js';

/**
 * A host for the setup code, on a loopback address. Its files are in a temporary folder. Instead of systemd, it runs a
 * real etcd with the settings of pgcm-etcd.service.
 */
export class LoopbackHost extends System {
  readonly host: Host;
  readonly #root = mkdtempSync(join(tmpdir(), 'pgcm-host-'));
  #etcd: ChildProcess | undefined;
  /** Runs instead of the next start of etcd. */
  insteadOfStart: (() => Promise<void>) | undefined;
  lacksSystemEtcd = false;

  constructor(name: string, address: string) {
    super(forever);
    this.host = { name, address };
  }

  get options(): InitOptions {
    return { host: this.host, system: this, log: new FakeLog(), signal: forever, externalEtcd: undefined };
  }

  /** Where a file of this host really is. */
  path(path: string): string {
    return /^\/(etc|var|run|usr\/lib\/pgcm)\//.test(path) ? join(this.#root, path) : path;
  }

  /** Installs a package of pgcm that has this script as its etcd. */
  installEtcd(script: string): void {
    const target = this.path(PACKAGED_ETCD);
    mkdirSync(dirname(target), { recursive: true });
    writeFileSync(target, script, { mode: 0o755 });
  }

  override read(path: string): Promise<string | undefined> {
    return super.read(this.path(path));
  }

  override write(path: string, content: string | Buffer, access: Access): Promise<boolean> {
    return super.write(this.path(path), content, access);
  }

  override move(from: string, to: string): Promise<void> {
    return super.move(this.path(from), this.path(to));
  }

  override removeFile(path: string): Promise<void> {
    return super.removeFile(this.path(path));
  }

  override removeFolders(folders: readonly string[]): Promise<void> {
    return super.removeFolders(folders.map((folder) => this.path(folder)));
  }

  override async run(program: string, args: readonly string[], options?: SystemRunOptions): Promise<string> {
    if (program === 'systemctl' && args.includes('disable')) await this.killEtcd();
    if (program.endsWith('/bin/etcd') && this.lacksSystemEtcd) throw new Error('not installed');
    if (program === 'systemctl' || program === 'chown') return '';
    return super.run(
      this.path(program),
      args.map((arg) => this.path(arg)),
      options,
    );
  }

  override succeeds(program: string, args: readonly string[]): Promise<boolean> {
    return this.run(program, args).then(() => true, () => false); // oxfmt-ignore
  }

  override async enable(): Promise<void> {
    const instead = this.insteadOfStart;
    this.insteadOfStart = undefined;
    if (instead !== undefined) return instead();
    if (this.#etcd !== undefined) return;
    const unit = readFileSync(packageFile('systemd', 'pgcm-etcd.service'), 'utf8');
    const text = `${unit.replaceAll('\nEnvironment=', '\n')}${await this.read(places.etcdSettings)}`;
    const settings = [...text.matchAll(/^(ETCD_\w+)=(.*)$/gm)].map(
      ([, name = '', value = '']): [string, string] => [
        name,
        this.path(value).replace('0.0.0.0', this.host.address),
      ],
    );
    const [, path = ''] = /^Environment=PATH=(.*)$/m.exec(unit) ?? [];
    const env = {
      PATH: path
        .split(':')
        .map((one) => this.path(one))
        .join(':'),
      ...Object.fromEntries(settings),
    };
    const [, condition = ''] = /^ExecCondition=\/bin\/sh -c '([^']*)'/m.exec(unit) ?? [];
    const script = condition.replaceAll('$$', '$').replace(places.etcdIsNew, this.path(places.etcdIsNew));
    if (spawnSync('sh', ['-c', script], { env }).status !== 0) return;
    this.#etcd = spawn('setpriv', ['--pdeathsig', 'KILL', 'etcd'], { env, stdio: 'ignore' });
  }

  get hasStartedEtcd(): boolean {
    return this.#etcd !== undefined;
  }

  async killEtcd(): Promise<void> {
    const etcd = this.#etcd;
    this.#etcd = undefined;
    if (etcd?.exitCode !== null || etcd.signalCode !== null) return;
    etcd.kill('SIGKILL');
    await once(etcd, 'exit');
  }

  async remove(): Promise<void> {
    await this.killEtcd();
    rmSync(this.#root, { recursive: true });
  }
}
