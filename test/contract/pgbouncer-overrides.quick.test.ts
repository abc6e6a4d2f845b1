import assert from 'node:assert/strict';
import { appendFileSync } from 'node:fs';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { PgBouncer } from '../../src/adapters/pgbouncer/console.js';
import { tunedSettings } from '../../src/domain/routing/pool-limit.js';
import { overrideChore } from '../../src/proxy/pools/override-chore.js';
import { startPgBouncer, type PgBouncerServer } from './pgbouncer-server.js';

const never = new AbortController().signal;

for (const version of ['new', 'old'] as const) {
  describe(`temporary settings of the ${version} PgBouncer`, () => {
    let server: PgBouncerServer;
    let bouncer: PgBouncer;

    beforeEach(async () => {
      server = await startPgBouncer({ version, databases: 'app = host=127.0.0.1' });
      const login = { user: 'pgbouncer', password: '', database: 'pgbouncer' };
      bouncer = new PgBouncer({
        socketDir: server.folder,
        port: server.port,
        ...login,
        timeout: 10_000,
        delaysPackets: false,
      });
    });
    afterEach(async () => {
      await server.kill();
      await server.stop();
    });

    const limit = (): Promise<string> => bouncer.setting('query_wait_timeout', never);

    it('two wishes outlast a RELOAD and a restart, and give way to the edited file', async () => {
      const { overrides } = bouncer;
      await overrides.declare('outage', { query_wait_timeout: '0' }, never);
      await overrides.declare('refused-logins', { query_wait_timeout: '2.500' }, never);
      await bouncer.reload(never);
      assert.equal(await limit(), '0');
      appendFileSync(server.iniFile, 'query_wait_timeout = 45\n');
      await server.kill();
      await server.start();
      await overrides.reconcile(never);
      assert.equal(await limit(), '0');
      await overrides.withdraw('outage', never);
      assert.equal(await limit(), '2.5');
      await overrides.withdraw('refused-logins', never);
      assert.equal(await limit(), '45');
    });

    it("an administrator's SET returns, even if PgBouncer rounds the values that it shows", async () => {
      await server.console('SET query_wait_timeout=2000000');
      await bouncer.overrides.declare('refused-logins', { query_wait_timeout: '1234.567' }, never);
      await bouncer.overrides.withdraw('refused-logins', never);
      assert.equal(Number(await limit()), 2_000_000);
    });

    it('a pause returns to the pool size of the keeper, which still sees the usual one', async () => {
      await bouncer.overrides.declare('pool-keeper', { default_pool_size: '13' }, never);
      await bouncer.untilNoLogins('all', never);
      assert.equal(await bouncer.setting('default_pool_size', never), '1');
      assert.equal((await bouncer.poolReader.read(never)).usual.default_pool_size, 20);
      await bouncer.pause('all', never);
      await bouncer.resume(never);
      assert.equal(await bouncer.setting('default_pool_size', never), '13');
    });

    it('a proxy without a route ends what a dead one has left, once, although the file names none of it', async () => {
      const usual = await bouncer.settings(never);
      for (const name of [
        ...tunedSettings,
        'query_wait_timeout',
        'client_login_timeout',
        'server_login_retry',
      ])
        await server.console(`SET ${name}=7`);
      await server.console('SET server_fast_close=1');
      const chore = overrideChore(bouncer, () => false);
      for (let round = 0; round < 10; round++) await chore.look(never, undefined);
      assert.equal(await limit(), '7', 'a pause of the dead proxy may still be in force');
      await bouncer.resume(never);
      await chore.look(never, undefined);
      assert.deepEqual(await bouncer.settings(never), usual);
      await server.console('SET query_wait_timeout=33');
      await chore.look(never, undefined);
      assert.equal(await limit(), '33');
    });
  });
}
