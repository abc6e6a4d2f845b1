import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { after, afterEach, before, describe, it } from 'node:test';
import type { Client } from 'pg';
import { describeError } from '../../src/domain/errors.js';
import { poolsMark } from '../../src/domain/operations/spec-pools.js';
import type { Values } from '../../src/domain/operations/spec.js';
import { eventually } from '../support/eventually.js';
import { EndpointHost } from './endpoint-host.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';

const never = new AbortController().signal;
const ODD = 'Odd-name.2';

for (const version of ['old', 'new'] as const) {
  describe(`the pools of the spec, with the ${version} PgBouncer`, () => {
    let postgres: PostgresServer;
    let host: EndpointHost;
    const clients: Client[] = [];

    before(async () => {
      postgres = await startPostgres({ addresses: ['127.0.0.1', '127.0.0.2'] });
      const admin = await postgres.connect();
      for (const name of ['shop', 'blog', ODD])
        await admin.query(`CREATE DATABASE ${admin.escapeIdentifier(name)}`);
      await admin.query('CREATE ROLE visitor LOGIN');
      await admin.end();
    });
    after(() => postgres.stop());
    afterEach(async () => {
      for (const one of clients.splice(0)) await one.end();
      await host.stop();
    });

    async function start(): Promise<void> {
      host = await EndpointHost.start(version, `* = host={{.Host}} port=${postgres.port}`, '127.0.0.1', {
        fallback: 'primary',
      });
    }

    async function connect(
      database: string,
      endpoint: 'pooled' | 'session' | 'read-only' = 'pooled',
    ): Promise<Client> {
      const one = await host.connect(endpoint, { database });
      clients.push(one);
      return one;
    }

    async function use(values: Values): Promise<void> {
      host.pools.set(values);
      await eventually(() => {
        assert.equal(host.state?.pools?.error, undefined);
        return host.state?.pools?.applied === poolsMark(values);
      });
    }

    /** How many backends serve twelve clients at once. */
    async function sizeOf(database: string): Promise<number> {
      await host.pooled.console('RECONNECT');
      const all = await Promise.all(Array.from({ length: 12 }, () => connect(database)));
      const ask = (one: Client) =>
        one.query<{ pid: number }>('SELECT pg_backend_pid() AS pid, pg_sleep(0.5)');
      return new Set((await Promise.all(all.map(ask))).map(({ rows }) => rows[0]?.pid)).size;
    }

    it('come and go without an error for any client', async () => {
      await start();
      const [errors, done] = [[] as string[], new AbortController()];
      const users = ['shop', ODD].flatMap((name) =>
        (['pooled', 'session', 'read-only'] as const).map((way) => connect(name, way)),
      );
      const working = (await Promise.all(users)).map(async (one) => {
        while (!done.signal.aborted && errors.length === 0)
          await one
            .query('SELECT pg_sleep(0.02)')
            .catch((error: unknown) => errors.push(describeError(error)));
      });
      try {
        await use({ 'pool-size': '3', 'database.shop.pool-size': '6', [`database.${ODD}.pool-size`]: '5' });
        assert.deepEqual([await sizeOf('shop'), await sizeOf(ODD), await sizeOf('blog')], [6, 5, 3]);
        // The next process must know the lines of the last one.
        await host.stopProxy();
        host.pools.set({ 'pool-size': '4' });
        await host.startProxy();
        await use({ 'pool-size': '4' });
        assert.equal(await sizeOf('shop'), 4);
        await use({});
      } finally {
        done.abort();
        await Promise.all(working);
      }
      assert.deepEqual(errors, []);
    });

    it('give a role its own size and mode, and take them back', async () => {
      await start();
      await use({ 'pool-size': '3', 'role.postgres.pool-size': '5', [`role.${ODD}.pool-mode`]: 'statement' });
      assert.equal(await sizeOf('shop'), version === 'new' ? 5 : 3);
      assert.equal(host.state?.pools?.lacks.includes('role-sizes'), version === 'old');
      await use({ 'role.postgres.pool-mode': 'statement' });
      await assert.rejects((await connect('shop')).query('BEGIN'), /statement pooling/);
      await (await connect('shop', 'session')).query('BEGIN');
      await use({ 'pool-size': '3' });
      await (await connect('blog')).query('BEGIN; COMMIT');
      assert.equal(await sizeOf('shop'), 3);
    });

    it('set the number of sessions, also against session.local.ini', async () => {
      await start();
      host.write('session.local.ini', 'max_client_conn = 90\n');
      await use({ 'host-sessions': '5' });
      for (let count = 0; count < 3; count++) await connect('shop', 'session');
      await assert.rejects(async () => {
        for (let count = 0; count < 3; count++) await connect('shop', 'session');
      }, /max_client_conn/);
      await use({ 'host-sessions': '10' });
      await connect('shop', 'session');
    });

    it('outlast a spec that cannot be read, and a restart of PgBouncer', async () => {
      await start();
      await use({ 'database.shop.pool-size': '6' });
      await host.stopProxy();
      host.pools.set(undefined);
      host.routes.put('127.0.0.2');
      await host.startProxy();
      await eventually(() => readFileSync(host.pooled.iniFile, 'utf8').includes('host=127.0.0.2'));
      await host.pooled.kill();
      await host.pooled.start();
      assert.equal(await sizeOf('shop'), 6);
    });

    it("share the host's limit among pools with their own sizes", async () => {
      await start();
      await use({ 'host-connections': '8', 'database.shop.pool-size': '7', 'database.blog.pool-size': '7' });
      const [done, served] = [new AbortController(), { shop: 0, blog: 0 }];
      const work = async (database: keyof typeof served, user: string): Promise<void> => {
        const one = await host.connect('pooled', { database, user });
        clients.push(one);
        for (; !done.signal.aborted; served[database] += 1) await one.query('SELECT pg_sleep(0.05)');
      };
      const working = Array.from({ length: 10 }, () => [
        work('shop', 'postgres'),
        work('blog', 'visitor'),
      ]).flat();
      const sizes = async (): Promise<string> =>
        (await host.pooled.bouncer.pools(never)).map(({ servers }) => servers).join();
      try {
        await eventually(async () => (await sizes()) === '4,4', { limit: 30_000 });
        const before = { ...served };
        await eventually(() => served.shop > before.shop + 50 && served.blog > before.blog + 50);
        await eventually(() => host.state?.strain?.full.length === 1);
      } finally {
        done.abort();
        await Promise.all(working);
      }
    });

    it('stop growing just before a pause', async () => {
      await start();
      await use({ 'database.shop.pool-size': '6' });
      const [first, second] = [await connect('shop'), await connect('shop')];
      await host.stopProxy();
      await host.pooled.console('RECONNECT');
      await first.query('BEGIN');
      const { bouncer } = host.pooled;
      await bouncer.untilNoLogins('all', never);
      const waiting = second.query('SELECT 1');
      await eventually(async () => (await bouncer.pools(never)).some(({ longestWait }) => longestWait > 200));
      await bouncer.resume(never);
      await waiting;
    });

    it('are not reported as applied while an included file overrides them', async () => {
      await start();
      host.write('more.ini', `shop = host=127.0.0.1 port=${postgres.port} pool_size=2\n`);
      const template = readFileSync(host.file('template'), 'utf8');
      writeFileSync(
        host.file('template'),
        template.replace('\n[pgbouncer]', `\n%include ${host.file('more.ini')}\n[pgbouncer]`),
      );
      host.pools.set({ 'database.shop.pool-size': '6' });
      await eventually(() => host.state?.pools?.error?.includes('pool_size') === true, { limit: 25_000 });
      assert.equal(host.state?.pools?.applied, undefined);
    });
  });
}
