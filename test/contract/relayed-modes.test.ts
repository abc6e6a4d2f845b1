import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { after, afterEach, before, describe, it } from 'node:test';
import type { Client, ClientConfig } from 'pg';
import { inspectBouncer } from '../../src/adapters/pgbouncer/pausing/inspect-bouncer.js';
import type { ProxyState } from '../../src/domain/cluster/switchover.js';
import { poolsMark } from '../../src/domain/operations/spec-pools.js';
import type { Values } from '../../src/domain/operations/spec.js';
import { sessionReset } from '../../src/domain/routing/session-reset.js';
import { eventually, stays } from '../support/eventually.js';
import { EndpointHost } from './endpoint-host.js';
import { askOnce, clientOf } from './postgres-client.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';

const [OLD, NEW, THIRD] = ['127.0.0.1', '127.0.0.2', '127.0.0.3'];

async function valueOf(client: Client, expression: string): Promise<unknown> {
  return (await client.query<{ value: unknown }>(`SELECT ${expression} AS value`)).rows[0]?.value;
}
const whereIs = (client: Client): Promise<unknown> => valueOf(client, 'host(inet_server_addr())');
const memoryOf = (client: Client): Promise<unknown> => valueOf(client, "current_setting('work_mem')");

let postgres: PostgresServer;
let host: EndpointHost;
before(async () => {
  postgres = await startPostgres({ addresses: [OLD, NEW, THIRD] });
  await askOnce(
    clientOf({ host: postgres.folder, port: postgres.port, database: 'postgres' }),
    'CREATE DATABASE shop',
  );
});
afterEach(() => host.stop());
after(() => postgres.stop());

/** As `pgcm init` sets a host up: PgBouncer starts with the file that the proxy has written. */
async function start(mode: string): Promise<void> {
  const databases = `* = host={{.Host}} port=${postgres.port}\nelsewhere = host=${THIRD} port=${postgres.port} dbname=shop`;
  const settings = `pool_mode = ${mode}\ndefault_pool_size = 2\nmax_db_connections = 2\nmax_user_connections = 2
server_lifetime = 60\nserver_reset_query_always = 1\nserver_reset_query = ${sessionReset(true)}`;
  const more = { hasRelay: true, isInstalled: true, settings };
  host = await EndpointHost.start('new', databases, OLD, { fallback: 'primary' }, more);
  await host.pooled.kill();
  await host.pooled.start();
}

async function choose(values: Values): Promise<void> {
  host.pools.set(values);
  await eventually(() => host.state?.pools?.applied === poolsMark(values));
}

async function client(
  config: ClientConfig = {},
  endpoint: 'pooled' | 'session' | 'read-only' = 'pooled',
): Promise<Client> {
  const connected = await host.connect(endpoint, config);
  await connected.query("SET work_mem = '77kB'");
  return connected;
}

async function switchOver(...waiting: readonly Client[]): Promise<readonly unknown[]> {
  host.request({});
  await eventually(() => host.state?.pause.kind === 'paused');
  let answers = 0;
  const asked = Promise.all(waiting.map((one) => whereIs(one).finally(() => (answers += 1))));
  await stays(() => answers === 0, 300);
  host.request({ phase: 'release', release: host.routes.put(NEW) });
  return asked;
}

describe('a host whose clients get sessions', () => {
  it('gives each client a new backend, also after SET server_lifetime on the console', async () => {
    await start('session');
    for (const endpoint of ['pooled', 'session', 'read-only'] as const) {
      const control = await host.connect(endpoint, { user: 'pgbouncer', database: 'pgbouncer' });
      await control.query('SET server_lifetime = 60');
      const pids = new Set<unknown>();
      for (const jit of ['off', 'on', 'off']) {
        const one = await host.connect(endpoint, { options: `-c jit=${jit}` });
        await one.query('DISCARD ALL');
        assert.equal(await valueOf(one, "current_setting('jit')"), jit);
        pids.add(await valueOf(one, 'pg_backend_pid()'));
        await one.end();
      }
      assert.equal(pids.size, 3);
    }
  });

  it('sees no obstacle to a pause in a database whose clients have left', async () => {
    await start('session');
    await (await client({ database: 'shop' })).end();
    const bouncer = host.steered ?? assert.fail();
    const signal = AbortSignal.timeout(20_000);
    await eventually(async () => !(await bouncer.databases(signal)).some(({ name }) => name === 'shop'));
    const { inspection } = await inspectBouncer(bouncer, () => 'all', 5_000, signal);
    assert.deepEqual([inspection.error, inspection.sessionPooled], ['', []]);

    // A new proxy inspects PgBouncer before it has written the file.
    await host.stopProxy();
    host.state = undefined;
    await host.startProxy();
    await eventually(() => host.state?.bouncers.length === 1);
    assert.deepEqual((host.state as ProxyState | undefined)?.bouncers[0]?.sessionPooled, []);
  });

  it('gives more sessions than a pool has connections, with the settings of their strings, and carries them', async () => {
    await start('session');
    const all = [await client({ options: '-c search_path=shop -c jit=off' }), await client(), await client()];
    const [reader, other] = [await client({}, 'read-only'), await client({ database: 'elsewhere' })];
    assert.deepEqual(await switchOver(...all, reader, other), [NEW, NEW, NEW, NEW, THIRD]);
    for (const one of [...all, reader, other]) assert.equal(await memoryOf(one), '77kB');
    assert.equal(await valueOf(other, 'current_database()'), 'shop');
    for (const one of [all[0], reader]) await one?.query('RESET ALL');
    assert.equal(await valueOf(all[0] ?? assert.fail(), "current_setting('search_path')"), 'shop');
    await assert.rejects(reader.query('CREATE TABLE written ()'), { code: '25006' });
  });

  for (const endpoint of ['pooled', 'read-only'] as const)
    it(`gives a pause up for an open transaction on the ${endpoint} endpoint, and aborts none`, async () => {
      await start('session');
      const [open, idle] = [await client({}, endpoint), await client({}, endpoint)];
      await open.query('BEGIN');
      host.request({ timeout: 300, attempt: 1 });
      await eventually(() => host.state?.pause.kind === 'failed' && host.state.pause.busy === true);
      assert.equal(await whereIs(idle), OLD);
      assert.equal((await open.query('COMMIT')).command, 'COMMIT');
    });

  it('tells which sessions have what pooling would drop', async () => {
    await start('session');
    await client();
    await (await host.connect('pooled')).query("SET TimeZone = 'Japan'");
    const [lane = assert.fail(), signal] = [host.lanes?.pooled, AbortSignal.timeout(10_000)];
    await lane.survey(undefined, signal);
    assert.deepEqual(
      (await lane.report(signal)).sessions.map(({ keepsState }) => keepsState),
      [true, false],
    );
  });

  it('refuses a session beyond the limit, and says so', async () => {
    await start('session');
    await choose({ 'host-sessions': '5' });
    const all = [];
    while (all.length < 5) all.push(await client());
    await assert.rejects(client(), { code: '53300' });
    await eventually(() => host.state?.relay?.full?.[0]?.limit === 5);
    await all[0]?.end();
    await eventually(() => client().then(Boolean, () => false));
  });

  it('leaves room for another database at that limit, also on the session endpoint', async () => {
    await start('session');
    await choose({ 'host-sessions': '5' });
    for (const endpoint of ['pooled', 'session'] as const) {
      const open = (database: string): Promise<unknown> => client({ database }, endpoint);
      for (let count = 0; count < 5; count++) await open('shop');
      await assert.rejects(open('shop'), { code: '53300' });
      await open('postgres');
      await assert.rejects(open('postgres'), { code: '53300' });
      await eventually(() => host.state?.relay?.full?.some((one) => one.endpoint === endpoint) === true);
    }
  });

  it('pools one database, where each client has only the settings of its own string', async () => {
    await start('session');
    const [kept, closed] = [await client(), await client({ database: 'shop' })];
    await choose({ 'database.shop.pool-mode': 'transaction', 'database.shop.pool-size': '1' });
    await assert.rejects(memoryOf(closed));
    const [own, plain] = [
      await client({ database: 'shop', options: '-c lock_timeout=7s' }),
      await client({ database: 'shop' }),
    ];
    const seen = (one: Client): Promise<unknown> =>
      valueOf(one, "current_setting('lock_timeout') || ' ' || current_setting('work_mem')");
    assert.deepEqual([await seen(own), await seen(plain), await seen(own)], ['7s 4MB', '0 4MB', '7s 4MB']);
    const pid = await valueOf(own, 'pg_backend_pid()');
    assert.equal(await valueOf(plain, 'pg_backend_pid()'), pid);
    await eventually(() => host.state?.backends?.pooled.includes(Number(pid)) === true);
    assert.deepEqual(await switchOver(kept, own, plain), [NEW, NEW, NEW]);
    assert.deepEqual([await memoryOf(kept), await seen(own)], ['77kB', '7s 4MB']);
  });

  it('restarts PgBouncer before it leads past a relay that is down, so that no setting is dropped', async () => {
    await start('session');
    host.stopRelay();
    await eventually(() => !host.pooled.running);
    assert.doesNotMatch(readFileSync(host.pooled.iniFile, 'utf8'), /host=\S*relay/);
    await host.pooled.start();
    await assert.rejects(client({ options: '-c lock_timeout=7s' }), /lock_timeout/);
    assert.equal(await memoryOf(await client()), '77kB');
    await host.startRelay();
    await eventually(() => host.state?.relay?.awaitRestart?.includes('pooled') === true, { limit: 30_000 });
  });
});

describe('a host that pools all clients', () => {
  it('does without the relay', async () => {
    await start('transaction');
    host.stopRelay();
    const pooled = await client();
    assert.equal(await memoryOf(pooled), '4MB');
    assert.deepEqual(await switchOver(pooled), [NEW]);
  });

  it('changes to sessions at the end of each transaction, and closes only the clients with prepared statements', async () => {
    await start('transaction');
    const [idle, open, prepared] = [await client(), await client(), await client()];
    await prepared.query({ name: 'one', text: 'SELECT 1' });
    await open.query('BEGIN');
    const chosen = choose({ 'pool-mode': 'session' });
    await eventually(async () =>
      (await host.pooled.console('SHOW DATABASES')).some(({ paused }) => paused === 1),
    );
    assert.equal((await open.query('COMMIT')).command, 'COMMIT');
    await chosen;
    await assert.rejects(memoryOf(prepared));
    for (const one of [idle, open]) await one.query("SET work_mem = '88kB'");
    assert.deepEqual(await switchOver(idle, open), [NEW, NEW]);
    assert.deepEqual([await memoryOf(idle), await memoryOf(open)], ['88kB', '88kB']);
  });
});
