import { spawnSync } from 'node:child_process';
import { chmodSync, cpSync, mkdirSync, readdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { copy } from '../../src/postgres/server/copy.js';
import { create } from '../../src/postgres/server/create.js';
import type { ServerOptions } from '../../src/postgres/server/options.js';
import { PostgresServer } from '../../src/postgres/server/server.js';
import { FakeLog } from '../fakes/log.js';
import { eventually } from '../support/eventually.js';
import { BINARIES } from './binaries.js';
import { Member } from './server-member.js';

const never = new AbortController().signal;

export interface ManagedMember {
  readonly member: Member;
  readonly server: PostgresServer;
}

/** A test fixture that creates cluster members. Each has a real PostgreSQL, controlled by `PostgresServer`. */
export class Members {
  readonly log = new FakeLog();
  readonly #template: Member;
  readonly #programs: string;
  #members: ManagedMember[] = [];

  private constructor(template: Member) {
    this.#template = template;
    this.#programs = join(template.folder, 'programs');
    this.#makePrograms();
  }

  static async prepare(): Promise<Members> {
    const template = await Member.make('pg00');
    await create(template.options, never);
    return new Members(template);
  }

  /**
   * Creates a folder with the PostgreSQL binaries for these tests. In this folder, `postgres` is a wrapper script. With
   * this wrapper, the kernel kills PostgreSQL when the test process exits. Otherwise PostgreSQL would outlive the test.
   */
  #makePrograms(): void {
    mkdirSync(this.#programs);
    for (const name of readdirSync(BINARIES)) {
      if (name !== 'postgres') symlinkSync(join(BINARIES, name), join(this.#programs, name));
    }
    const postgres = join(this.#programs, 'postgres');
    writeFileSync(postgres, `#!/bin/sh\nexec setpriv --pdeathsig KILL ${BINARIES}/postgres "$@"\n`);
    chmodSync(postgres, 0o755);
  }

  /**
   * Adds a member, but does not start its PostgreSQL.
   * If `source` is given, the new member gets a copy of the source's data. Otherwise it gets a freshly initialized data
   * directory.
   */
  async add(name: string, source?: Member): Promise<ManagedMember> {
    const member = await Member.make(name);
    const options: ServerOptions = { ...member.options, binDir: this.#programs };
    const added = { member, server: new PostgresServer(options, this.log) };
    this.#members.push(added);
    if (source === undefined) {
      cpSync(this.#template.options.dataDirectory, options.dataDirectory, { recursive: true });
      // PostgreSQL refuses a world-readable data directory, and cpSync in Node.js 24 does not copy folder permissions.
      chmodSync(options.dataDirectory, 0o700);
      member.configure(`port = ${member.upstream.port}\nunix_socket_directories = '${member.folder}'`);
      member.configure('shared_buffers = 16MB');
    } else {
      await copy(options, source.upstream, () => undefined, never);
    }
    return added;
  }

  /**
   * Removes the barrier, a value of synchronous_standby_names that makes all commits wait. In a real cluster, pgcm does
   * this on a newly promoted primary, as soon as the promotion is recorded in etcd.
   */
  async removeBarrier(member: Member): Promise<void> {
    await member.ask("ALTER SYSTEM SET synchronous_standby_names = ''");
    await member.ask('SELECT pg_reload_conf()');
    await eventually(async () => (await member.ask('SHOW synchronous_standby_names')) === '');
  }

  /** Runs a helper process that starts PostgreSQL and then kills itself. @returns the pid of the helper */
  startFromAnotherProcess({ options }: Member): number {
    const module = new URL('../../src/postgres/server/server.js', import.meta.url).href;
    const program = `
      const { PostgresServer } = await import(${JSON.stringify(module)});
      const server = new PostgresServer(${JSON.stringify(options)}, {});
      await server.start(undefined, new AbortController().signal);
      process.kill(process.pid, 'SIGKILL');`;
    const { pid, stderr } = spawnSync(process.execPath, ['--input-type=module', '-e', program]);
    if (stderr.length > 0) throw new Error(stderr.toString());
    return pid;
  }

  async removeAll(): Promise<void> {
    const all = this.#members;
    this.#members = [];
    this.log.lines.length = 0;
    for (const { member, server } of all) {
      await server.stop('immediate', never);
      await member.remove();
    }
  }

  async remove(): Promise<void> {
    await this.removeAll();
    await this.#template.remove();
  }
}
