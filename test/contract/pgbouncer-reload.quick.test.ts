import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, type AddressInfo, type Socket } from 'node:net';
import { describe, it, type TestContext } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { PgBouncer } from '../../src/adapters/pgbouncer/console.js';
import { startPgBouncer, type PgBouncerServer } from './pgbouncer-server.js';

const soon = (): AbortSignal => AbortSignal.timeout(10_000);

for (const version of ['old', 'new'] as const) {
  describe(`a reload of the ${version} PgBouncer`, () => {
    /** Lets PgBouncer log in to a server that never answers its request for TLS. */
    async function duringLogin(t: TestContext): Promise<{ server: PgBouncerServer; backend: Socket }> {
      const postgres = createServer().listen(0, '127.0.0.1');
      await once(postgres, 'listening');
      const server = await startPgBouncer({
        version,
        databases: `app = host=127.0.0.1 port=${(postgres.address() as AddressInfo).port}`,
        settings: 'server_tls_sslmode = require',
      });
      server.connect('app').catch(() => undefined);
      const [backend] = (await once(postgres, 'connection')) as [Socket];
      t.after(async () => {
        await server.kill();
        await server.stop();
        postgres.close();
      });
      backend.on('error', () => undefined);
      await once(backend, 'data');
      return { server, backend };
    }

    async function beginHandshake(backend: Socket): Promise<void> {
      backend.write('S');
      await once(backend, 'data');
    }

    function patient({ folder, port }: PgBouncerServer): PgBouncer {
      const login = { user: 'pgbouncer', password: '', database: 'pgbouncer' };
      return new PgBouncer({ socketDir: folder, port, ...login, timeout: 10_000, loginWait: 60_000 });
    }

    it('waits for the end of a TLS handshake, whose settings it would free', async (t) => {
      const { server, backend } = await duringLogin(t);
      await beginHandshake(backend);
      const reloading = patient(server).reload(soon());
      await sleep(300);
      assert.doesNotMatch(server.log(), /RELOAD command issued/);
      backend.destroy();
      await reloading;
      assert.match(server.log(), /RELOAD command issued/);
    });

    it('is not prevented by a handshake that hangs', async (t) => {
      const { server, backend } = await duringLogin(t);
      await beginHandshake(backend);
      await server.bouncer.reload(soon());
      assert.match(server.log(), /RELOAD command issued/);
    });

    it('does not wait for a server that is silent, as a lost primary is', async (t) => {
      const { server } = await duringLogin(t);
      await patient(server).reload(soon());
      assert.match(server.log(), /RELOAD command issued/);
    });
  });
}
