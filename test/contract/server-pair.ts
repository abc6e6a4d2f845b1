import { chmodSync, cpSync } from 'node:fs';
import { copy } from '../../src/postgres/server/copy.js';
import { create } from '../../src/postgres/server/create.js';
import { makeStandby } from '../../src/postgres/server/settings.js';
import { eventually } from '../support/eventually.js';
import { Member } from './server-member.js';

const never = new AbortController().signal;

/** Starts pairs of members: pg01 is the primary, and pg02 streams from it. */
export class Pairs {
  readonly #template: Member;

  private constructor(template: Member) {
    this.#template = template;
  }

  static async prepare(): Promise<Pairs> {
    const template = await Member.make('pg00');
    await create(template.options, never);
    return new Pairs(template);
  }

  async start(): Promise<{ readonly old: Member; readonly next: Member }> {
    const old = await Member.make('pg01');
    const next = await Member.make('pg02');
    cpSync(this.#template.options.dataDirectory, old.options.dataDirectory, { recursive: true });
    // PostgreSQL checks the permissions of its data directory, but cpSync in Node.js 24 does not copy them.
    chmodSync(old.options.dataDirectory, 0o700);
    old.configure(`port = ${old.upstream.port}\nunix_socket_directories = '${old.folder}'`);
    await old.start();
    await old.promote();
    await old.ask(`SELECT pg_create_physical_replication_slot('pg02')`);
    await old.ask('CREATE TABLE t AS SELECT generate_series(1, 1000) AS n');
    await copy(next.options, old.upstream, () => undefined, never);
    await next.start();
    await next.catchesUpWith(old);
    return { old, next };
  }

  remove(): Promise<void> {
    return this.#template.remove();
  }
}

/**
 * Makes pg01 (`old`) write WAL that pg02 (`next`) does not receive. Then simulates a crash of pg01, and promotes pg02.
 */
export async function diverge(old: Member, next: Member): Promise<void> {
  await disconnect(next);
  await old.ask('INSERT INTO t SELECT -1 FROM generate_series(1, 10000)');
  await old.end('SIGQUIT');
  await next.promote();
  await next.ask(`SELECT pg_create_physical_replication_slot('pg01', true)`);
}

export async function startAsStandbyOf(primary: Member, member: Member): Promise<void> {
  await makeStandby(member.options, primary.upstream);
  await member.start();
}

export async function hasStreamingStandby(primary: Member): Promise<void> {
  const sql = `SELECT coalesce(bool_or(state = 'streaming'), false) FROM pg_stat_replication`;
  await eventually(async () => (await primary.ask(sql)) === true, { what: 'the standby streams' });
}

export async function disconnect(standby: Member): Promise<void> {
  await standby.ask("ALTER SYSTEM SET primary_conninfo = ''");
  await standby.ask('SELECT pg_reload_conf()');
  await eventually(async () => (await standby.ask('SELECT count(*)::int FROM pg_stat_wal_receiver')) === 0);
}
