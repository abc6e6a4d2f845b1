import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { PgBackRest } from '../../src/adapters/pgbackrest/pgbackrest.js';
import { create } from '../../src/adapters/postgres/data/create.js';
import type { Repository } from '../../src/domain/backup/backup.js';
import type { Target } from '../../src/domain/backup/restore-target.js';
import type { PartWish } from '../../src/operations/get-back/get-back.js';
import { eventually } from '../support/eventually.js';
import { psql } from './get-back-support.js';
import { Member } from './server-member.js';

const never = new AbortController().signal;

/** One primary that archives to an encrypted repository. */
export class ArchivingSite {
  readonly repository: Repository;
  readonly tool: PgBackRest;

  private constructor(readonly live: Member) {
    const options = { path: this.at('repository'), 'cipher-type': 'aes-256-cbc', 'cipher-pass': 'secret' };
    this.repository = { id: 'r', options, authority: '' };
    this.tool = new PgBackRest(live.options);
  }

  static async start(): Promise<ArchivingSite> {
    const site = new ArchivingSite(await Member.make('pg01'));
    const { live, tool } = site;
    await create(live.options, never);
    await tool.configure(site.repository, { keep: '9' });
    live.configure(`autovacuum = off
      archive_command = 'pgbackrest --config=${site.at('state/pgbackrest.conf')} --stanza=pgcm --no-archive-async archive-push %p'`);
    await live.start();
    await live.promote();
    await tool.createStanza(never);
    return site;
  }

  at(name: string): string {
    return join(this.live.folder, name);
  }

  sql(database: string, script: string): string {
    return psql(this.live.options.local, database, script);
  }

  /** Returns when the present moment can be restored. */
  async backUp(): Promise<void> {
    await this.tool.backUp(true, 'UTC0', () => undefined, never);
    const ended = Date.parse((await this.tool.inventory(never)).backups.at(-1)?.endedAt ?? '');
    await delay(Math.max(0, ended - Date.now()) + 5);
  }

  async now(): Promise<Target> {
    await delay(5);
    return delay(5, { kind: 'time', time: new Date() });
  }

  async archive(): Promise<void> {
    this.sql('postgres', `SELECT pg_logical_emit_message(true, '', '')`);
    const name = this.sql('postgres', 'SELECT pg_walfile_name(pg_switch_wal())');
    await eventually(() => existsSync(this.at(`data/pg_wal/archive_status/${name}.done`)), {
      limit: 120_000,
    });
  }

  wish(target: Target, database: string, more: Partial<PartWish> = {}): PartWish {
    const { repository, live } = this;
    return {
      ...{ options: live.options, repository, own: undefined, target, database, tables: [], scratch: '' },
      ...{ acceptsFunctions: false, isForced: false, onProgress: () => undefined },
      ...more,
    };
  }
}
