import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it, type TestContext } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { waitSettings } from '../../src/domain/routing/wait-limits.js';
import { Outage } from '../../src/proxy/holding/outage.js';
import { FakeLog } from '../fakes/log.js';
import { eventually } from '../support/eventually.js';
import { startPgBouncer, type PgBouncerServer } from './pgbouncer-server.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';

const never = new AbortController().signal;

let postgres: PostgresServer;
before(async () => {
  postgres = await startPostgres();
});
after(() => postgres.stop());

/** Whether a pause of 2 s ends a client that waits with a statement, or one that waits for the first login of its pool. */
async function endsClient(server: PgBouncerServer): Promise<boolean> {
  const old = await server.connect('app');
  await old.query('SELECT 1');
  await server.console('PAUSE');
  // PgBouncer looks at its timeouts three times a second.
  const work = 'SELECT pg_sleep(0.5)';
  const results = Promise.allSettled([
    old.query(work).finally(() => old.end()),
    server.connect('unused').then((fresh) => fresh.end()),
  ]);
  await delay(2_000);
  await server.console('RESUME');
  return (await results).some(({ status }) => status === 'rejected');
}

for (const version of ['new', 'old'] as const) {
  describe(`the timeouts of the ${version} PgBouncer`, () => {
    async function start(t: TestContext, settings = '', ofDatabase = ''): Promise<PgBouncerServer> {
      const to = `host=127.0.0.1 port=${postgres.port} dbname=postgres`;
      const server = await startPgBouncer({
        version,
        databases: `app = ${to} ${ofDatabase}\n* = ${to}`,
        settings,
      });
      t.after(() => server.kill().then(() => server.stop()));
      return server;
    }
    const short = async ({ bouncer }: PgBouncerServer): Promise<readonly string[]> =>
      (await bouncer.waitLimits(never)).flatMap(({ setting, entry, limit }) =>
        limit === 1_000 ? `${setting} ${entry}`.trim() : [],
      );

    it('exactly those that end a waiting client are named', async (t) => {
      const { bouncer } = await start(t);
      const names = [...(await bouncer.settings(never)).keys()].filter((name) =>
        /_(timeout|lifetime)$/.test(name),
      );
      assert.ok(names.length >= 12);
      for (const name of names) {
        const server = await start(t, `${name} = ${name.startsWith('tcp_') ? 1_000 : 1}`);
        assert.deepEqual(await short(server), (await endsClient(server)) ? [name] : [], name);
      }
    });

    it('so are those of a single user or database, also in an included file', async (t) => {
      const server = await start(t);
      const file = join(server.folder, 'included.ini');
      const to = `host=127.0.0.1 port=${postgres.port} dbname=postgres`;
      for (const name of [...waitSettings, 'client_idle_timeout', 'idle_transaction_timeout']) {
        for (const [entry, text] of [
          ['the user postgres', `[users]\npostgres = ${name}=1`],
          ['the database app', `[databases]\napp = ${to} ${name}=1`],
        ] as const) {
          writeFileSync(file, `${text}\n`, { mode: 0o644 });
          // Each version knows other parameters, and refuses to start with the rest.
          const one = await start(t, `%include ${file}`).catch(() => undefined);
          if (one === undefined || /unrecognized|invalid/i.test(one.log())) continue;
          t.diagnostic(`${name} ${entry}`);
          assert.deepEqual(await short(one), (await endsClient(one)) ? [`${name} ${entry}`] : [], text);
        }
      }
    });

    it('a statement that has waited for an upgrade gets its whole query_timeout afterwards', async (t) => {
      const server = await start(t, 'query_timeout = 10');
      const [outage, stop] = [new Outage(() => [server.bouncer], new FakeLog()), new AbortController()];
      const running = outage.run(stop.signal);
      const client = await server.connect('app');
      try {
        await server.console('PAUSE');
        outage.isOn.set(true);
        const work = client.query('SELECT pg_sleep(7)');
        await delay(5_000);
        await server.console('RESUME');
        outage.isOn.set(false);
        await work;
        await eventually(async () => (await server.bouncer.setting('query_timeout', never)) === '10');
      } finally {
        stop.abort();
        await Promise.all([running, client.end()]);
      }
    });

    it('an upgrade lifts them all, and they are still named with their usual values', async (t) => {
      const server = await start(t);
      const known = await server.bouncer.settings(never);
      const names = waitSettings.filter((name) => known.has(name));
      for (const name of names) await server.console(`SET ${name}=1`);
      const [outage, stop] = [new Outage(() => [server.bouncer], new FakeLog()), new AbortController()];
      const running = outage.run(stop.signal);
      try {
        outage.isOn.set(true);
        await eventually(() => server.bouncer.overrides.stateOf('outage') === 'declared');
        assert.equal(await endsClient(server), false);
        assert.deepEqual(new Set(await short(server)), new Set(names));
      } finally {
        stop.abort();
        await running;
      }
    });
  });
}
