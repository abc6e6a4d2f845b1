import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { chownSync, copyFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import type { Client } from 'pg';
import { parseAddress } from '../../src/domain/address.js';
import {
  Connection,
  withConnection,
  type PostgresOptions,
} from '../../src/adapters/postgres/client/connection.js';
import { HandshakeProbe } from '../../src/adapters/postgres/client/handshake-probe.js';
import { PostgresRouteProbe } from '../../src/adapters/postgres/client/route-probe.js';
import { listens } from '../../src/util/net/listens.js';
import { probeHost } from '../../src/util/net/probe-host.js';
import { eventually } from '../support/eventually.js';
import { makeCertificates, type Certificates } from './certificates.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';
import { serverIdentity } from './server-process.js';

const address = parseAddress('127.0.0.1');
const timeout = 60_000;
const soon = (): AbortSignal => AbortSignal.timeout(timeout);
const tls = { mode: 'require', ca: undefined } as const;

describe('when pgcm closes a connection to PostgreSQL', () => {
  let postgres: PostgresServer;
  let certificates: Certificates;
  let admin: Client;
  const login = (): Omit<PostgresOptions, 'socketDir'> & { readonly password: string } => ({
    ...{ port: postgres.port, user: 'postgres', database: 'postgres', password: '', timeout },
  });

  before(async () => {
    certificates = await makeCertificates();
    postgres = await startPostgres();
    const identity = serverIdentity();
    for (const [from, name] of [
      [certificates.serverCert, 'server.crt'],
      [certificates.serverKey, 'server.key'],
    ] as const) {
      copyFileSync(from, join(postgres.data, name));
      if (identity !== undefined) chownSync(join(postgres.data, name), identity.uid, identity.gid);
    }
    admin = await postgres.connect();
    await admin.query('ALTER SYSTEM SET ssl = on');
    await admin.query('SELECT pg_reload_conf()');
    await eventually(() => postgres.log().includes('parameter "ssl" changed'), { limit: timeout });
  });
  after(async () => {
    await admin.end();
    await postgres.stop();
    await certificates.remove();
  });

  /** What PostgreSQL logs about its clients, from the start of `work` until they have all gone. */
  async function complaintsAbout(work: () => Promise<unknown>): Promise<readonly string[]> {
    const start = postgres.log().length;
    await work();
    const others = "SELECT FROM pg_stat_activity WHERE backend_type = 'client backend'";
    await eventually(async () => (await admin.query(others)).rowCount === 1, { limit: timeout });
    const mark = randomUUID();
    await admin.query(`DO $$ BEGIN RAISE LOG '${mark}'; END $$`);
    await eventually(() => postgres.log().includes(mark), { limit: timeout });
    const lines = postgres.log().slice(start).split('\n');
    return lines.filter((line) => /client|SSL|reset|startup packet/.test(line));
  }

  it('PostgreSQL logs nothing after a query over TLS', async () => {
    const options = { ...login(), socketDir: address, tls };
    const query = (): Promise<unknown> =>
      withConnection(options, timeout, soon(), (connection) => connection.query('SELECT 1'));
    assert.deepEqual(await complaintsAbout(query), []);
  });

  it('PostgreSQL logs nothing about the connection after a statement has failed in a transaction', async () => {
    const options = { ...login(), socketDir: postgres.folder };
    const fail = (): Promise<void> =>
      assert.rejects(
        withConnection(options, timeout, soon(), (connection) => connection.query('BEGIN; SELECT 1 / 0')),
        /division by zero/,
      );
    assert.deepEqual(await complaintsAbout(fail), []);
  });

  it('PostgreSQL logs nothing after the probes of the primary', async () => {
    const probe = async (): Promise<void> => {
      for (const keeps of [false, true]) {
        const route = new PostgresRouteProbe({ ...login(), tls, keeps });
        assert.deepEqual(await route.find(address, soon()), { kind: 'writes' });
        route.close();
      }
    };
    assert.deepEqual(await complaintsAbout(probe), []);
  });

  it('PostgreSQL logs nothing after the probes that do not log in', async () => {
    const probe = async (): Promise<void> => {
      assert.deepEqual(await new HandshakeProbe(login()).find(address, soon()), { kind: 'accepts' });
      assert.equal(await probeHost({ host: address, ports: [postgres.port] }, timeout, soon()), 'answers');
      assert.equal(await listens(address, postgres.port, timeout, soon()), true);
    };
    assert.deepEqual(await complaintsAbout(probe), []);
  });

  it('a running statement fails without waiting for the server, and so does a later one', async () => {
    const connection = Connection.start({ ...login(), socketDir: address, tls });
    await connection.ready();
    const running = connection.query('SELECT pg_sleep(3600)');
    connection.destroy();
    await assert.rejects(running, /terminated/);
    await assert.rejects(connection.query('SELECT 1'), /not queryable/);
  });
});
