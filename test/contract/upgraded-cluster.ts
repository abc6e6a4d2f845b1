import assert from 'node:assert/strict';
import { appendFileSync, mkdirSync, readdirSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import type { Client } from 'pg';
import { chooseRelease, postgresPlaces } from '../../playground/release.js';
import { eventually } from '../support/eventually.js';
import { addedVersions } from './binaries.js';
import { monitoredCluster, type MonitoredCluster } from './monitored-cluster.js';
import type { NativeCluster } from './native-cluster.js';
import type { NativeMember } from './native-member.js';
import { askOnce } from './postgres-client.js';

const [debians = ''] = /\d+/.exec(postgresPlaces(chooseRelease(undefined, {})).programs) ?? [];

/** PGCM_POSTGRESQL names both versions, or only the old one. */
export const [OLD = '', NEW = debians] = addedVersions;

export const VERSION = `SELECT (current_setting('server_version_num')::int / 10000)::text`;
export const CONTENT = `SELECT md5(string_agg(t::text, '' ORDER BY id)) || encode(lo_get(4711), 'hex') FROM bulk t`;

/** Reading all rows can mean a gigabyte, while other tests share the processors. */
export const scan = (member: NativeMember, query: string): Promise<unknown> =>
  askOnce(member.client(60_000), query);

const SCHEMA = `DO $$ BEGIN CREATE TABLE written (n int PRIMARY KEY); GRANT ALL ON written TO app;
  CREATE TABLE bulk (id int PRIMARY KEY, pad text) PARTITION BY HASH (id);
  CREATE TABLE even PARTITION OF bulk FOR VALUES WITH (modulus 2, remainder 0);
  CREATE TABLE odd PARTITION OF bulk FOR VALUES WITH (modulus 2, remainder 1);
  INSERT INTO bulk SELECT i, md5(i::text) FROM generate_series(1, 20000) AS i; DELETE FROM bulk WHERE id % 7 = 0;
  CREATE EXTENSION amcheck; CREATE UNLOGGED TABLE scratch (id int PRIMARY KEY); PERFORM lo_from_bytea(4711, 'large'); END $$`;

export const besideData = ({ folder }: NativeMember): string[] =>
  readdirSync(folder).filter((name) => name.startsWith('data.'));

/** A cluster with the old version, and a pooled client that writes all the time. */
export class UpgradedCluster {
  readonly errors: string[] = [];
  longestWait = 0;
  readonly #acknowledged: number[] = [];
  readonly #stop = new AbortController();
  #writing: Promise<void> | undefined;

  private constructor(private readonly site: MonitoredCluster) {}

  /**
   * @param lacking this member does not get the new version
   * @param isOutside whether the configuration is outside the data directory, as on Debian
   */
  static async start({ members = 3, lacking = '', isOutside = false } = {}): Promise<UpgradedCluster> {
    assert.ok(OLD !== '' && OLD < NEW, 'set PGCM_POSTGRESQL to an older version');
    const made = new UpgradedCluster(await monitoredCluster({ version: OLD, members }));
    for (const member of made.cluster.members) if (member.name !== lacking) member.addPrograms(NEW);
    if (isOutside) await made.#moveConfigurationOut();
    await made.sql(SCHEMA);
    made.#writing = made.#write();
    return made;
  }

  get cluster(): NativeCluster {
    return this.site.cluster;
  }

  async #moveConfigurationOut(): Promise<void> {
    const { members } = this.cluster;
    await Promise.all(members.map((member) => member.crash()));
    for (const member of members) {
      const folder = join(member.folder, 'etc');
      const main = join(folder, 'postgresql.conf');
      mkdirSync(folder);
      for (const name of ['postgresql.conf', 'pg_hba.conf'])
        renameSync(join(member.data, name), join(folder, name));
      const lines = [
        `data_directory = '${member.data}'`,
        `hba_file = '${folder}/pg_hba.conf'`,
        `site.member = '${member.name}'`,
      ];
      appendFileSync(main, `${lines.join('\n')}\n`);
      member.configure(`postgres-config-file = "${main}"`);
      member.start();
    }
    await this.cluster.isComplete();
    await this.isWell();
  }

  async #write(): Promise<void> {
    let client: Client | undefined;
    for (let n = 1; !this.#stop.signal.aborted; n += 1) {
      await delay(50);
      try {
        client ??= await this.site.bouncer.connect('app');
        const sent = performance.now();
        await client.query(`INSERT INTO written VALUES (${n})`);
        this.longestWait = Math.max(this.longestWait, performance.now() - sent);
        this.#acknowledged.push(n);
      } catch (error) {
        this.errors.push(String(error));
        await client?.end();
        client = undefined;
      }
    }
  }

  async sql(text: string): Promise<unknown> {
    return (await this.cluster.primary()).ask(text);
  }

  async pgcm(status: number, ...args: string[]): Promise<string> {
    const { status: found, stdout, stderr } = await this.cluster.member('pg02').pgcm(...args);
    assert.equal(found, status, `${stdout}${stderr}\n${this.cluster.story()}`);
    return stdout;
  }

  /** Other tests share the processors, so the usual limit for the pause is too short. */
  upgrade(status: number, ...flags: string[]): Promise<string> {
    return this.pgcm(status, 'upgrade', '--to', NEW, '--max-pause', '5m', ...flags);
  }

  /** The client still writes, and the primary has every row that it was told of. */
  async lostNothing(): Promise<void> {
    const count = this.#acknowledged.length + 3;
    await eventually(() => this.#acknowledged.length >= count, { limit: 90_000 }).catch(() =>
      assert.fail(`the client does not write: ${this.errors.at(-1) ?? ''}\n${this.cluster.story()}`),
    );
    const sent = [...this.#acknowledged];
    const found = new Set((await this.sql('SELECT array_agg(n) FROM written')) as number[]);
    assert.deepEqual(
      sent.filter((n) => !found.has(n)),
      [],
    );
  }

  async noticedNothing(): Promise<void> {
    await this.lostNothing();
    assert.deepEqual(this.errors, [], this.cluster.story());
  }

  async allRun(version: string, content: unknown, query = CONTENT): Promise<void> {
    await this.cluster.isComplete();
    const primary = await this.cluster.primary();
    // A read on the primary can send whole pages, which would hide damage on a standby.
    for (const member of [...this.cluster.others(primary), primary])
      assert.deepEqual(
        [await member.ask(VERSION), await scan(member, query)],
        [version, content],
        member.name,
      );
  }

  async isWell(): Promise<void> {
    const isWell = async (): Promise<boolean> =>
      (await this.cluster.member('pg02').pgcm('status')).status === 0;
    await eventually(isWell, { limit: 90_000, every: 200 }).catch(() => this.pgcm(0, 'status'));
  }

  async stopWriting(): Promise<void> {
    this.#stop.abort();
    await this.#writing;
  }

  async remove(): Promise<void> {
    this.#stop.abort();
    await this.site.remove();
  }
}
