import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { after, before, describe, it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from 'pg';
import { settingsOf } from '../../src/adapters/pgbouncer/endpoints/derive.js';
import { compileTemplate } from '../../src/adapters/templates/template.js';
import { sampleView } from '../../src/adapters/templates/template-names.js';
import { packageFile } from '../../src/util/files/package-root.js';
import type { PgBouncerVersion } from './binaries.js';
import { startPgBouncer } from './pgbouncer-server.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';

describe("the defaults in PgBouncer's template", () => {
  let postgres: PostgresServer;
  before(async () => {
    postgres = await startPostgres();
  });
  after(() => postgres.stop());

  async function withClients(
    version: PgBouncerVersion,
    preparedStatements: boolean,
    work: (one: Client, other: Client) => Promise<void>,
  ): Promise<void> {
    const file = packageFile('templates', 'pgbouncer.ini.template');
    const ini = compileTemplate(readFileSync(file, 'utf8'), file).render(sampleView({ preparedStatements }));
    const settings = Object.entries(settingsOf(ini)).filter(([name]) => /^(tcp|server_reset)_/.test(name));
    const server = await startPgBouncer({
      version,
      databases: `app = host=127.0.0.1 port=${postgres.port} dbname=postgres pool_size=1`,
      settings: settings.map((entry) => entry.join(' = ')).join('\n'),
    });
    try {
      await work(await server.connect('app'), await server.connect('app'));
    } finally {
      await server.kill();
      await server.stop();
    }
  }

  /** Drivers number their statements, so two clients use the same name for different statements. */
  const answer = async (client: Client, value: number): Promise<unknown> =>
    (await client.query<{ n: number }>({ name: 's1', text: `SELECT ${value} AS n` })).rows[0]?.n;

  // The proxy renders the template with `false` until PgBouncer has answered for the first time.
  for (const isKnown of [true, false]) {
    it(`keep prepared statements apart with a new PgBouncer (PreparedStatements: ${isKnown})`, () =>
      withClients('new', isKnown, async (one, other) => {
        const answers = [
          await answer(one, 1),
          await answer(other, 2),
          await answer(one, 1),
          await answer(other, 2),
        ];
        assert.deepEqual(answers, [1, 2, 1, 2]);
      }));
  }

  it("give an error with an old PgBouncer, and never the result of another client's statement", () =>
    withClients('old', false, async (one, other) => {
      assert.equal(await answer(one, 1), 1);
      await other.query('DEALLOCATE ALL');
      assert.equal(await answer(other, 2), 2);
      await assert.rejects(answer(one, 1), /prepared statement "s1" does not exist/);
    }));

  it('do not disconnect a client that stops reading for a while', () =>
    withClients('new', true, async (one) => {
      const { stream } = one.connection;
      stream.pause();
      const reading = one.query(`SELECT repeat('x', 10000) FROM generate_series(1, 3000)`);
      await sleep(6_000);
      stream.resume();
      assert.equal((await reading).rowCount, 3_000);
    }));
});
