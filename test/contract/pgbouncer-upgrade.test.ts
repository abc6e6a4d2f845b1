/** The step from PgBouncer 1.24 to 1.26 with the same file, as `pgcm restart --pending` takes it after an update. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { Client } from 'pg';
import { repository } from '../../playground/paths.js';
import { settingsOf } from '../../src/adapters/pgbouncer/endpoints/derive.js';
import { handOverPort } from '../../src/adapters/pgbouncer/port-handover.js';
import { numberOf } from '../../src/domain/checks/versions.js';
import { sessionReset } from '../../src/domain/routing/session-reset.js';
import { eventually } from '../support/eventually.js';
import { pgbouncerProgram } from './binaries.js';
import { startPgBouncer, type PgBouncerServer } from './pgbouncer-server.js';
import { iniLines, startRelaySite, type RelaySite } from './relay-site.js';
import { ServerProcess } from './server-process.js';

export const needsPgbouncerReleases = 'it runs two releases of PgBouncer';

/** Writes numbered rows with a prepared statement, and connects again after an error, as a driver's pool does. */
class Writer {
  readonly acknowledged: number[] = [];
  /** The errors of connections that had worked. */
  readonly losses: string[] = [];
  readonly done: Promise<void>;
  isStopped = false;

  constructor(
    readonly name: string,
    private readonly port: number,
    private readonly options: string,
  ) {
    this.done = this.#run();
  }

  #goesOn(): boolean {
    return !this.isStopped;
  }

  async #run(): Promise<void> {
    const text = `INSERT INTO public.written VALUES ($1, $2, current_setting('application_name'), current_setting('search_path'))`;
    const { name, port, options } = this;
    const login = { host: '127.0.0.1', port, user: 'app', database: 'postgres', application_name: name };
    for (let n = 0; this.#goesOn();) {
      const client = new Client({ ...login, options }).on('error', () => undefined);
      const earlier = this.acknowledged.length;
      try {
        await client.connect();
        while (this.#goesOn()) {
          await client.query('BEGIN');
          await client.query({ name: 'write', text, values: [name, ++n] });
          await client.query('COMMIT');
          this.acknowledged.push(n);
        }
      } catch (error) {
        if (this.acknowledged.length > earlier) this.losses.push(String(error));
      }
      await client.end();
    }
  }
}

const releaseOf = async (bouncer: PgBouncerServer): Promise<number> =>
  numberOf(String((await bouncer.console('SHOW VERSION'))[0]?.['version']).replace('PgBouncer ', ''));

describe('the step from PgBouncer 1.24 to 1.26, while clients write', () => {
  const { so_reuseport = '', server_reset_query_always = '' } = settingsOf(
    readFileSync(join(repository, 'templates/pgbouncer.ini.template'), 'utf8'),
  );
  const shared = iniLines({
    so_reuseport,
    server_reset_query_always,
    server_reset_query: sessionReset(true),
  });
  let site: RelaySite;
  let pooled: PgBouncerServer;
  before(async () => {
    site = await startRelaySite({ version: 'debian13', bouncerSettings: iniLines({ so_reuseport }) });
    pooled = await startPgBouncer({
      databases: `* = host=127.0.0.1 port=${site.postgres.port}`,
      settings: `auth_file = ${site.folder}/users\ndefault_pool_size = 2\n${shared}`,
      version: 'debian13',
    });
    await site.sql(`CREATE TABLE written (writer text, n int, application text, path text, PRIMARY KEY (writer, n));
      GRANT ALL ON written TO app`);
  });
  after(() => Promise.all([pooled.stop(), site.stop()]));

  for (const [mode, options, path] of [
    ['sessions', '-c search_path=shop', 'shop'],
    ['a transaction pool', '', '"$user", public'],
  ] as const)
    it(`costs each client of ${mode} one reconnect, and no commit or setting`, async (test) => {
      const bouncer = mode === 'sessions' ? site.bouncer : pooled;
      await site.sql('TRUNCATE written');
      assert.equal(Math.floor(await releaseOf(bouncer)), numberOf('1.24'));
      const writers = ['a', 'b', 'c', 'd'].map((name) => new Writer(name, bouncer.port, options));
      const stop = async (): Promise<void> => {
        for (const writer of writers) writer.isStopped = true;
        await Promise.all(writers.map(({ done }) => done));
      };
      const allGoOn = (): Promise<void> => {
        const counts = writers.map(({ acknowledged }) => acknowledged.length);
        return eventually(
          () => writers.every((one, at) => one.acknowledged.length > (counts[at] ?? 0) + 20),
          {
            limit: 60_000,
          },
        );
      };
      let next: ServerProcess | undefined;
      test.after(() => Promise.all([stop(), next?.end('SIGKILL')]));
      await allGoOn();

      const login = { user: 'pgbouncer', password: 'secret', database: 'pgbouncer' };
      await handOverPort(
        { ...login, socketDir: bouncer.folder, port: bouncer.port, timeout: 30_000 },
        () => (next = new ServerProcess(pgbouncerProgram('unstable'), [bouncer.iniFile])),
        test.signal,
      );
      await eventually(() => !bouncer.running);
      await allGoOn();
      assert.ok((await releaseOf(bouncer)) >= numberOf('1.26'));

      // The switchover's part still works with the new release.
      if (mode === 'sessions') await site.move();
      else for (const command of ['PAUSE', 'RESUME']) await bouncer.console(command);
      await allGoOn();
      await stop();

      for (const { name, acknowledged, losses } of writers) {
        assert.equal(losses.length, 1, losses.join('\n'));
        // Equal lists also show that no transaction was cut off after its commit.
        const rows = `FROM written WHERE writer = '${name}'`;
        assert.deepEqual(await site.sql(`SELECT array_agg(n ORDER BY n) ${rows}`), acknowledged);
        assert.deepEqual(await site.sql(`SELECT array_agg(DISTINCT application || path) ${rows}`), [
          name + path,
        ]);
      }
    });
});
