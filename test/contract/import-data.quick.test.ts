import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { ServerOptions } from '../../src/adapters/postgres/options.js';
import type { ProxyState } from '../../src/domain/cluster/switchover.js';
import type { ImportState } from '../../src/domain/operations/import.js';
import type { ImportStore } from '../../src/domain/operations/import-store.js';
import type { Pauser } from '../../src/domain/operations/upgrade.js';
import { databaseIn } from '../../src/operations/import/databases.js';
import { LocalImport } from '../../src/operations/import/local.js';
import { ImportServer } from '../../src/operations/import/servers.js';
import { BINARIES } from './binaries.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';
import { becomeServerUser } from './server-process.js';
import { operationOf } from '../support/operations.js';

becomeServerUser();

/** More rows than one range of the comparison has. */
const TABLES = `
  CREATE TABLE keyed AS SELECT generate_series(1, 20010) AS id, 'a' AS note; ALTER TABLE keyed ADD PRIMARY KEY (id);
  CREATE TABLE loose AS SELECT generate_series(1, 3) AS id; ALTER TABLE loose REPLICA IDENTITY FULL;
  CREATE SEQUENCE numbers`;

describe('the data of an import, between two servers without daemons', () => {
  let source: PostgresServer;
  let cluster: PostgresServer;
  let state: ImportState | undefined;

  async function ask(server: PostgresServer, sql: string, database = 'shop'): Promise<unknown> {
    const client = await server.connect(database);
    return [await client.query<unknown[]>({ text: sql, rowMode: 'array' }).finally(() => client.end())]
      .flat()
      .at(-1)?.rows[0]?.[0];
  }

  async function run(...flags: string[]): Promise<string> {
    let operation = operationOf('import', { target: 'a', flags: [...flags, 'max-pause:60000'] });
    const from = {
      host: '127.0.0.1',
      port: source.port,
      user: 'postgres',
      tls: 'disable',
      authority: '',
    } as const;
    const store: ImportStore = {
      read: () => Promise.resolve(state),
      change: (change) =>
        Promise.resolve({ state: (state = { ...state, ...change } as ImportState), route: 0n }),
      tell: (_, change) => Promise.resolve(void (operation = { ...operation, ...change(operation) })),
      access: () =>
        Promise.resolve({
          source: from,
          password: 'x',
          databases: ['shop'],
          hashes: [],
          obstacles: [],
          rejected: [],
        }),
      forgetAccess: () => Promise.resolve(),
      proxies: () => Promise.resolve([{ importError: '' } as ProxyState]),
    };
    const pauser: Pauser = {
      start: () => undefined,
      stateOf: () => ({ kind: state?.pausedFor ? 'paused' : 'ended', problems: [], notices: [], elapsed: 0 }),
    };
    const local = { socketDir: cluster.folder, port: cluster.port, user: 'postgres', password: '' };
    const options = { member: 'pg01', dataDirectory: cluster.data, binDir: BINARIES, local } as ServerOptions;
    await new LocalImport(options, store, () => pauser).carryOut(
      operation,
      ['localhost'],
      new AbortController().signal,
    );
    return `${operation.phase}: ${operation.failure}\n${operation.steps.join('\n')}`;
  }

  before(async () => {
    const settings = { wal_level: 'logical', wal_retrieve_retry_interval: '50ms' };
    [source, cluster] = await Promise.all([startPostgres({ settings }), startPostgres({ settings })]);
    for (const server of [source, cluster]) await ask(server, 'CREATE DATABASE shop', 'postgres');
    await ask(source, TABLES);
  });
  after(() => Promise.all([source.stop(), cluster.stop()]));

  it('replaces a database only if it is empty', async () => {
    for (const [create, drop] of [
      ['CREATE TABLE own ()', 'DROP TABLE own'],
      [`CREATE FUNCTION own() RETURNS int LANGUAGE sql AS 'SELECT 1'`, 'DROP FUNCTION own'],
      ['SELECT lo_create(7)', 'SELECT lo_unlink(7)'],
    ] as const) {
      await ask(cluster, create);
      assert.match(await run('copy'), /^refused.*with contents/s);
      await ask(cluster, drop);
    }
    assert.match(await run('copy'), /^done.*because the import replaces an empty database/);
  });

  for (const [damage, repair] of [
    ...[1, 20000, 20001, 20010].map(
      (id) => [`DELETE FROM keyed WHERE id = ${id}`, `INSERT INTO keyed VALUES (${id}, 'a')`] as const,
    ),
    ['INSERT INTO keyed VALUES (30000)', 'DELETE FROM keyed WHERE id = 30000'],
    ['UPDATE keyed SET note = NULL WHERE id = 20005', `UPDATE keyed SET note = 'a' WHERE id = 20005`],
    ['DELETE FROM loose WHERE id = 2', 'INSERT INTO loose VALUES (2)'],
    ['DELETE FROM loose', 'INSERT INTO loose VALUES (1), (2), (3)'],
  ] as const)
    it(`refuses the switch after: ${damage}`, async () => {
      await ask(cluster, damage);
      const result = await run('switch', 'dry-run');
      await ask(cluster, repair);
      assert.match(result, /^refused.*the table \S+ differs/);
    });

  it('compares a row that never stands still in the pause', async () => {
    await ask(
      source,
      `CREATE FUNCTION pgcm_import.stir() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN UPDATE public.keyed SET note = note WHERE id = 20005; RETURN NULL; END';
       CREATE TRIGGER stir AFTER UPDATE ON pgcm_import.marker EXECUTE FUNCTION pgcm_import.stir()`,
    );
    await ask(cluster, 'DELETE FROM keyed WHERE id = 20005');
    const result = await run('switch');
    await ask(source, 'DROP FUNCTION pgcm_import.stir CASCADE');
    await ask(cluster, `INSERT INTO keyed VALUES (20005, 'a')`);
    assert.match(result, /^undone.*keyed differs.*pausing the clients/s);
  });

  it('is not dropped while it has the clients', async () => {
    await ask(source, `SELECT setval('numbers', 41)`);
    assert.match(await run('switch'), /^done/);
    await assert.rejects(ask(source, 'DELETE FROM loose'), /read-only/);
    assert.match(await run('cancel'), /^refused/);
    await ask(cluster, `INSERT INTO loose VALUES (nextval('numbers'))`);
    const server = new ImportServer(
      'cluster',
      { host: cluster.folder, port: cluster.port, user: 'postgres', password: '' },
      '',
    );
    assert.equal(await databaseIn(server, 'shop').finally(() => server.close()), 'opened');
  });

  it('is dropped by a cancel after the way back, and the source has every row', async () => {
    assert.match(await run('back'), /^done/);
    assert.match(await run('cancel'), /^cancelled/);
    await assert.rejects(ask(cluster, 'SELECT'), /does not exist/);
    assert.equal(await ask(source, 'SELECT max(id) FROM loose'), 42);
  });
});
