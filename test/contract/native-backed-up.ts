import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { Client } from 'pg';
import type { BackupState } from '../../src/domain/backup/backup.js';
import { backupState } from '../../src/adapters/etcd/stores/operations/backup-records.js';
import { backupKeys } from '../../src/adapters/etcd/stores/keys.js';
import { killProcesses } from '../../src/adapters/postgres/process/processes.js';
import { eventually } from '../support/eventually.js';
import { forever } from './etcd-support.js';
import type { NativeCluster } from './native-cluster.js';
import { operatedCluster, type OperatedCluster } from './native-operated.js';

/** A moment between two commits. */
export interface Mark {
  readonly time: string;
  /** The rows of the table `marks` at that time. */
  readonly rows: string;
}

export const ROWS = `SELECT string_agg(id::text, ' ' ORDER BY id) FROM marks`;

/** A cluster with a folder for its backups. */
export class BackedUp {
  readonly folder = mkdtempSync('/tmp/pgcm-backups-');
  readonly repository = join(this.folder, 'repository');
  #copies = 0;
  #rows = 0;

  private constructor(private readonly operated: OperatedCluster) {}

  static async start(): Promise<BackedUp> {
    const site = new BackedUp(await operatedCluster());
    await site.sql('CREATE TABLE marks (id int PRIMARY KEY)');
    return site;
  }

  get cluster(): NativeCluster {
    return this.operated.cluster;
  }

  async pgcm(status: number, ...args: string[]): Promise<string> {
    const result = await this.cluster.member('pg02').pgcm(...args);
    assert.equal(result.status, status, `${result.stdout}${result.stderr}\n${this.cluster.story()}`);
    return result.stdout + result.stderr.replace(/^\{.*\n/gm, '');
  }

  async sql(text: string): Promise<unknown> {
    return (await this.cluster.primary()).ask(text);
  }

  async state(): Promise<BackupState | undefined> {
    const text = await this.cluster.etcd.etcdctl(['get', backupKeys.state, '--print-value-only']);
    return text === '' ? undefined : backupState.parse(Buffer.from(text.trim()), backupKeys.state);
  }

  async until(what: string, check: (state: BackupState) => boolean): Promise<void> {
    const holds = async (): Promise<boolean> => {
      const state = await this.state();
      return state !== undefined && check(state);
    };
    await eventually(holds, { limit: 120_000, every: 200, what }).catch(async (error: unknown) =>
      assert.fail(`${String(error)}\n${JSON.stringify(await this.state())}\n${this.cluster.story()}`),
    );
  }

  async mark(): Promise<Mark> {
    await this.sql(`INSERT INTO marks VALUES (${(this.#rows += 1)})`);
    const rows = String(await this.sql(ROWS));
    await delay(5);
    const time = new Date().toISOString();
    await delay(5);
    await this.sql(`INSERT INTO marks VALUES (${(this.#rows += 1)})`);
    return { time, rows };
  }

  /** Restores into a new folder, and returns the result of a query there. */
  async askCopy(to: string, query = ROWS, ...more: string[]): Promise<unknown> {
    const folder = join(this.folder, `old ${(this.#copies += 1)}`);
    await this.pgcm(0, 'restore', '--to', to, '--into', folder, ...more);
    const client = new Client({ host: folder, user: 'postgres' });
    try {
      await client.connect();
      return Object.values((await client.query<object>(query)).rows[0] ?? {})[0];
    } finally {
      await client.end();
      await killProcesses(join(folder, 'data'), 10_000, forever);
      rmSync(folder, { recursive: true });
    }
  }

  async remove(): Promise<void> {
    await this.operated.remove();
    rmSync(this.folder, { recursive: true });
  }
}
