import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { describe, it, type TestContext } from 'node:test';
import { missingHugePages } from '../../src/adapters/postgres/checkup/huge-pages.js';
import { withConnection } from '../../src/adapters/postgres/client/connection.js';
import { mappedBuffers } from '../../src/adapters/postgres/process/mapped-buffers.js';
import { statusFindings } from '../../src/checks/findings/all.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';
import { loginOf, realFacts } from './real-facts.js';

const never = new AbortController().signal;
const MB = 2 ** 20;

describe('the buffers of a server without huge pages', () => {
  async function start(t: TestContext, settings: Record<string, string>): Promise<PostgresServer> {
    const server = await startPostgres({ settings });
    t.after(() => server.stop());
    return server;
  }
  const missing = (server: PostgresServer, large?: number): Promise<number> =>
    withConnection(loginOf(server), 20_000, never, (connection) => missingHugePages(connection, large));

  it('make status advise as many pages as a large server needs', async (t) => {
    const free = Number(/^HugePages_Free:\s*(\d+)/m.exec(readFileSync('/proc/meminfo', 'utf8'))?.[1] ?? 0);
    const size = 256 + 2 * free;
    const server = await start(t, { shared_buffers: `${size}MB` });
    assert.equal(await missing(server), 0);
    const pages = await missing(server, size * MB);
    assert.ok(2 * pages > size && 2 * pages < 1.2 * size, `${pages} pages`);
    const { facts } = await realFacts({ pg01: server }, (found) => ({ ...found, missingHugePages: pages }));
    const { weight, wayOut } =
      statusFindings(facts).find(({ kind }) => kind === 'huge-pages') ?? assert.fail();
    assert.deepEqual([weight, /nr_hugepages = (\d+)/.exec(wayOut)?.[1]], ['notice', String(pages)]);
  });

  it('get no advice if the administrator has turned huge pages off', async (t) =>
    assert.equal(await missing(await start(t, { huge_pages: 'off' }), 0), 0));

  it('count for each backend that has touched them', async (t) => {
    const server = await start(t, { shared_buffers: '256MB', huge_pages: 'off' });
    const client = await server.connect();
    const { rows } = await client.query<{ pid: number }>('SELECT pg_backend_pid() AS pid');
    const pids = rows.map(({ pid }) => pid);
    const before = mappedBuffers(pids).bytes;
    await client.query(`CREATE TABLE wide (filler text) WITH (fillfactor = 10);
      INSERT INTO wide SELECT repeat('x', 900) FROM generate_series(1, 8192)`);
    const after = mappedBuffers(pids);
    await client.end();
    assert.ok(before < 16 * MB && after.bytes > 64 * MB && after.exiting === 0, `${before}, ${after.bytes}`);
    assert.deepEqual(mappedBuffers([2 ** 30]), { bytes: 0, exiting: 0 });
  });
});
