import assert from 'node:assert/strict';
import { after, afterEach, before, beforeEach, describe, it } from 'node:test';
import type { Client } from 'pg';
import { eventually, stays } from '../support/eventually.js';
import { EndpointHost } from './endpoint-host.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';

/** PostgreSQL does not listen on LOST. The line of a database at the primary's address changes with the route. */
const [WORKS, LOST, OTHER] = ['127.0.0.1', '127.0.0.2', '127.0.0.3'];
const HOLD_TIMEOUT = 2_000;

let postgres: PostgresServer;
before(async () => {
  postgres = await startPostgres({ addresses: [WORKS, OTHER] });
});
after(() => postgres.stop());

for (const version of ['new', 'old'] as const) {
  describe(`the end of hold-timeout with the ${version} PgBouncer`, () => {
    let host: EndpointHost;
    beforeEach(async () => {
      const other = `other = host=${OTHER} port=${postgres.port} dbname=postgres pool_size=1`;
      host = await EndpointHost.start(version, `* = host={{.Host}} port=${postgres.port}\n${other}`, WORKS);
      await host.stopProxy();
      host.holdTimeout = HOLD_TIMEOUT;
      await host.startProxy();
      // A proxy holds clients only if a primary has answered it before.
      await eventually(() => host.probes > 1);
    });
    afterEach(() => host.stop());

    const limit = async (): Promise<number> =>
      Number(await host.pooled.bouncer.setting('query_wait_timeout', AbortSignal.timeout(10_000)));
    const holdIs = (kind: string): Promise<void> => eventually(() => host.state?.hold.kind === kind);
    const lose = async (): Promise<void> => {
      host.lost = LOST;
      host.routes.put(LOST);
      await holdIs('held');
    };
    const ask = async (client: Client | Promise<Client>): Promise<unknown> =>
      (await client).query('SELECT 1');

    it('waiting clients get their error then, and the usual limit returns with the primary', async () => {
      const connected = await host.connect('pooled');
      await ask(connected);
      await lose();
      // The session endpoint follows a moment later. Until then, it leads to the server that works.
      await eventually(() => host.logOf('session').includes('PAUSE command issued'));
      const errors: string[] = [];
      const clients = [connected, host.connect('pooled', { database: 'template1' }), host.connect('session')];
      for (const client of clients) void ask(client).catch((error: unknown) => errors.push(String(error)));
      await eventually(() => {
        if (host.state?.hold.kind === 'held')
          assert.ok(errors.length === 0 || host.log.of('hold.end').length > 0);
        return errors.length === clients.length;
      });
      for (const error of errors) assert.match(error, /query_wait_timeout/);
      host.routes.put(WORKS);
      await holdIs('none');
      await eventually(async () => (await limit()) === 120);
    });

    it('a client that waits for another server keeps waiting', async () => {
      const [busy, queued] = [
        await host.connect('pooled', { database: 'other' }),
        await host.connect('pooled', { database: 'other' }),
      ];
      const overdue = await host.connect('pooled');
      await busy.query('BEGIN');
      await lose();
      const failing = assert.rejects(ask(overdue), /query_wait_timeout/);
      await holdIs('over');
      let isEnded = false;
      const waiting = ask(queued).finally(() => (isEnded = true));
      await failing;
      await stays(() => !isEnded, 1_500);
      await busy.query('COMMIT');
      await waiting;
    });
  });
}
