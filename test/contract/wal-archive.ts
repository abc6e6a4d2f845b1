import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { eventually } from '../support/eventually.js';
import { BINARIES } from './binaries.js';
import { Member } from './server-member.js';
import { serverFolder } from './server-process.js';

/** A WAL archive in a folder. Like the example in PostgreSQL's manual, it refuses a file that it already has. */
export class WalArchive {
  readonly #folder = serverFolder('archive', '/dev/shm');
  readonly files = join(this.#folder.path, 'files');
  readonly archiveCommand: string;
  readonly restoreCommand: string;
  #backup: Member | undefined;

  constructor() {
    const { path } = this.#folder;
    mkdirSync(this.files);
    const waits = `while [ -e ${path}/hanging ]; do sleep 0.02; done; test ! -e ${path}/failing`;
    const stores = `cp "$1" ${path}/new.$$ && ln ${path}/new.$$ ${this.files}/$2 && echo $2 >> ${path}/order`;
    writeFileSync(
      join(path, 'archive'),
      `${waits} && ${stores}; status=$?; rm -f ${path}/new.$$; exit $status`,
    );
    writeFileSync(join(path, 'restore'), `${waits} && cp ${this.files}/$1 "$2" 2>/dev/null`);
    this.archiveCommand = `sh ${path}/archive %p %f`;
    this.restoreCommand = `sh ${path}/restore %f %p`;
  }

  /** Lines for postgresql.conf. */
  settings({ restores = true, mode = 'on' } = {}): string {
    const restore = restores ? this.restoreCommand : '';
    return `archive_mode = ${mode}\narchive_command = '${this.archiveCommand}'\nrestore_command = '${restore}'`;
  }

  set(state: 'working' | 'failing' | 'hanging'): void {
    if (state !== 'working') writeFileSync(join(this.#folder.path, state), '');
    for (const other of ['failing', 'hanging']) {
      if (other !== state) rmSync(join(this.#folder.path, other), { force: true });
    }
  }

  names(): string[] {
    return readdirSync(this.files).sort();
  }

  /** The history files, in the order in which archive_command has stored them. */
  histories(): string[] {
    const file = join(this.#folder.path, 'order');
    const names = existsSync(file) ? readFileSync(file, 'utf8').split('\n') : [];
    return names.filter((name) => name.endsWith('.history'));
  }

  async gets(...names: readonly string[]): Promise<void> {
    const what = `the archive has ${names.join(', ')}`;
    await eventually(() => names.every((name) => existsSync(join(this.files, name))), {
      what,
      limit: 40_000,
    });
  }

  async takeBackup(socketDir: string, port: number): Promise<void> {
    this.#backup = await Member.make('backup');
    const source = ['-h', socketDir, '-p', String(port), '-U', 'postgres'];
    const how = ['-D', this.#backup.options.dataDirectory, '-c', 'fast', '--no-sync'];
    execFileSync(join(BINARIES, 'pg_basebackup'), [...source, ...how]);
  }

  /** Restores the backup with PostgreSQL's default settings, and runs a query on the result. */
  async restore(sql: string): Promise<unknown> {
    const backup = this.#backup;
    if (backup === undefined) throw new Error('no backup was taken');
    const data = backup.options.dataDirectory;
    writeFileSync(join(data, 'postgresql.auto.conf'), '');
    rmSync(join(data, 'standby.signal'), { force: true });
    writeFileSync(join(data, 'recovery.signal'), '');
    backup.configure(`port = ${backup.upstream.port}\nunix_socket_directories = '${backup.folder}'`);
    backup.configure(`listen_addresses = ''\narchive_mode = off\nrestore_command = '${this.restoreCommand}'`);
    await backup.start();
    await eventually(async () => (await backup.ask('SELECT pg_is_in_recovery()')) === false);
    return backup.ask(sql);
  }

  async remove(): Promise<void> {
    await this.#backup?.remove();
    this.#folder.remove();
  }
}

/** Commits a row to the table t, and finishes the WAL segment. @returns the name of this segment */
export async function fillSegment(primary: { ask(sql: string): Promise<unknown> }): Promise<string> {
  await primary.ask('INSERT INTO t VALUES (1)');
  return String(await primary.ask('SELECT pg_walfile_name(pg_switch_wal())'));
}
