import assert from 'node:assert/strict';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { PgBouncer } from '../../src/adapters/pgbouncer/console.js';
import { eventually } from '../support/eventually.js';
import type { PgBouncerVersion } from './binaries.js';
import { startPgBouncer, type PgBouncerServer } from './pgbouncer-server.js';

export const needsPgbouncerReleases = 'one test needs PgBouncer 1.24';

const soon = (): AbortSignal => AbortSignal.timeout(20_000);

describe("a daemon's connection to the admin console", () => {
  let server: PgBouncerServer;
  let bouncer: PgBouncer;
  async function start(version: PgBouncerVersion): Promise<void> {
    server = await startPgBouncer({ databases: '', version });
    bouncer = new PgBouncer({
      ...{ socketDir: server.folder, port: server.port, user: 'pgbouncer', password: '' },
      ...{ database: 'pgbouncer', timeout: 10_000, staysOpen: true },
    });
    await bouncer.pools(soon());
  }
  beforeEach(() => start('new'));
  afterEach(() => server.stop());

  it('serves commands that come at once or after a while, so PgBouncer logs no further login', async () => {
    const logins = (): number => server.log().split('login attempt').length;
    const before = logins();
    await Promise.all([
      bouncer.pools(soon()),
      bouncer.databases(soon()),
      bouncer.setting('pool_mode', soon()),
    ]);
    await sleep(2_500);
    await bouncer.pools(soon());
    assert.equal(logins(), before);
  });

  it('keeps a second connection once a PAUSE has needed it', async () => {
    const logins = (): number => server.log().split('login attempt').length;
    const overlap = () => Promise.all([bouncer.hold('all', soon()), bouncer.pools(soon())]);
    await overlap();
    const before = logins();
    await sleep(1_500);
    await overlap();
    assert.equal(logins(), before);
    await bouncer.resume(soon());
  });

  it("does not keep PgBouncer from shutting down at the units' SIGINT", async () => {
    server.signal('SIGINT');
    await eventually(() => !server.running);
  });

  // A later one keeps its socket until it exits, so nothing shows that it waits for this connection.
  it('does not keep PgBouncer 1.24 from shutting down at SIGTERM', async () => {
    await server.kill();
    await server.stop();
    await start('debian13');
    server.signal('SIGTERM');
    await eventually(() => !server.running);
  });

  it('follows a restart', async () => {
    await server.kill();
    await server.start();
    assert.deepEqual(await bouncer.pools(soon()), []);
  });
});
