import { readFileSync, writeFileSync } from 'node:fs';
import { Socket } from 'node:net';
import { join } from 'node:path';
import { after, before, describe, it, type TestContext } from 'node:test';
import { Client } from 'pg';
import { unloggedTables } from '../../src/adapters/postgres/checkup/unlogged.js';
import { lostSlotFindings, unloggedFindings } from '../../src/checks/findings/losses.js';
import { cures, type AdviceSite } from '../support/advice.js';
import { eventually } from '../support/eventually.js';
import { onServers } from './advice-sites.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';
import { loginOf, realFacts, run } from './real-facts.js';

const RELOAD = 'SELECT pg_reload_conf()';

/** Edits a file of the data directory. @returns a function that puts the old text back */
function edit(server: PostgresServer, name: string, change: (text: string) => string): () => void {
  const file = join(server.data, name);
  const text = readFileSync(file, 'utf8');
  writeFileSync(file, change(text));
  return () => writeFileSync(file, text);
}

async function configure(server: PostgresServer, lines: string): Promise<() => void> {
  const undo = edit(server, 'postgresql.conf', (text) => `${text}${lines}\n`);
  await run(server, RELOAD);
  return undo;
}

/** The checks leave out the clients at 127.0.0.1. */
async function fromAfar({ port }: PostgresServer): Promise<Client> {
  const socket = new Socket();
  const connect = socket.connect.bind(socket);
  Object.assign(socket, { connect: () => connect({ host: '127.0.0.1', port, localAddress: '127.0.0.2' }) });
  const client = new Client({ user: 'postgres', stream: () => socket });
  await client.connect();
  return client;
}

const admits = (server: PostgresServer): Promise<boolean> =>
  fromAfar(server).then(
    (client) => client.end().then(() => true),
    () => false,
  );

describe('the advice about a primary and its standby', () => {
  let pg01: PostgresServer;
  let pg02: PostgresServer;
  let site: AdviceSite;
  before(async () => {
    const settings = { max_wal_size: '32MB', min_wal_size: '32MB', autovacuum: 'off' };
    pg01 = await startPostgres({ settings });
    edit(pg01, 'pg_hba.conf', (text) => `${text}host all all 127.0.0.2/32 trust\n`);
    await run(pg01, RELOAD);
    pg02 = await startPostgres({ standbyOf: pg01 });
    site = onServers({ pg01, pg02 });
  });
  after(async () => {
    await pg02.stop();
    await pg01.stop();
  });

  const writes = (): Promise<unknown> => run(pg01, 'CREATE TABLE written ()', 'DROP TABLE written');

  it(
    'a replay that was paused by hand',
    cures('replay-is-paused', async () => {
      await run(pg02, 'SELECT pg_wal_replay_pause()');
      return { site };
    }),
  );

  it(
    'a typo in postgresql.conf',
    cures('config-file-error', async (t: TestContext) => {
      const undo = await configure(pg02, 'work_men = 8MB');
      t.after(() => (undo(), run(pg02, RELOAD)));
      const byHand = (): unknown =>
        edit(pg02, 'postgresql.conf', (text) => text.replace('work_men', 'work_mem'));
      const isLoaded = async (): Promise<boolean> =>
        (await run(pg02, 'SHOW work_mem'))[0]?.['work_mem'] === '8MB';
      return { site, byHand, check: () => eventually(isLoaded) };
    }),
  );

  it(
    'a primary that a file makes read-only',
    cures('primary-read-only', async (t: TestContext) => {
      const undo = await configure(pg01, 'default_transaction_read_only = on');
      t.after(() => (undo(), run(pg01, 'ALTER SYSTEM RESET ALL', RELOAD)));
      return { site, take: [0, 1], check: writes };
    }),
  );

  it(
    'a primary that ALTER ROLE ALL makes read-only',
    cures('primary-read-only', async () => {
      await run(pg01, 'ALTER ROLE ALL SET default_transaction_read_only = on');
      return { site, take: [2], check: writes };
    }),
  );

  it(
    'a standby that would be read-only',
    cures('standby-read-only', async (t: TestContext) => {
      const undo = await configure(pg02, 'default_transaction_read_only = on');
      t.after(() => (undo(), run(pg02, 'ALTER SYSTEM RESET default_transaction_read_only', RELOAD)));
      return { site, take: [0, 1] };
    }),
  );

  it(
    'many settings that differ',
    cures(['setting-differs', 'more-settings-differ'], async () => {
      const plans =
        'bitmapscan hashagg hashjoin indexscan material memoize mergejoin nestloop seqscan sort tidscan';
      const lines = plans.split(' ').map((plan) => `enable_${plan} = off`);
      return { site, byHand: await configure(pg02, lines.join('\n')) };
    }),
  );

  it(
    'a pg_hba.conf that differs',
    cures('hba-file-differs', async () => {
      const byHand = edit(pg02, 'pg_hba.conf', (text) => `host all all all reject\n${text}`);
      await run(pg02, RELOAD);
      return { site, byHand, check: () => eventually(() => admits(pg02)) };
    }),
  );

  it(
    'a pg_hba.conf that would refuse a client',
    cures('hba-would-refuse', async (t: TestContext) => {
      const client = await fromAfar(pg01);
      t.after(() => client.end());
      const byHand = edit(pg02, 'pg_hba.conf', (text) => `host all all all reject\n${text}`);
      await run(pg02, RELOAD);
      return { site, byHand, check: () => eventually(() => admits(pg02)) };
    }),
  );

  it(
    'a slot that is left on a standby',
    cures('slot-left-on-standby', async () => {
      await run(pg02, `SELECT pg_create_physical_replication_slot('left_behind', true)`);
      return { site };
    }),
  );

  it(
    'an unused slot that retains WAL',
    cures('unused-slot-lags', async () => {
      const useWal = `SELECT pg_logical_emit_message(true, '', ''), pg_switch_wal()`;
      await run(
        pg01,
        `SELECT pg_create_physical_replication_slot('feed', true)`,
        ...Array<string>(4).fill(useWal),
      );
      return { site };
    }),
  );

  it(
    'a query that keeps a standby from its primary',
    cures('query-blocks-replay', async (t: TestContext) => {
      await run(pg01, 'CREATE TABLE report ()');
      const undo = await configure(pg02, 'max_standby_streaming_delay = -1\nmax_standby_archive_delay = -1');
      t.after(() => (undo(), run(pg02, RELOAD)));
      await eventually(() => run(pg02, 'TABLE report').then(Boolean, () => false));
      const reader = await pg02.connect();
      reader.on('error', () => undefined);
      await reader.query('BEGIN; TABLE report');
      await run(pg01, 'DROP TABLE report');
      await eventually(async () => (await run(pg02, 'SELECT FROM pg_locks WHERE NOT granted')).length > 0);
      await run(pg01, 'SELECT pg_terminate_backend(pid) FROM pg_stat_replication');
      const streams = async (): Promise<boolean> => (await run(pg01, 'TABLE pg_stat_replication')).length > 0;
      return { site, check: () => eventually(streams) };
    }),
  );

  const beforeSwitchover = (user = 'postgres'): AdviceSite =>
    onServers({ pg01, pg02 }, async () => {
      const { facts } = await realFacts({ pg01, pg02 });
      const value = await unloggedTables({ ...loginOf(pg01), user }, new AbortController().signal);
      return [...lostSlotFindings(facts, 'pg02'), ...unloggedFindings({ kind: 'answer', value }, 'pg01')];
    });

  it(
    'an unlogged table whose rows matter',
    cures('loses-unlogged-rows', async () => {
      await run(pg01, 'CREATE UNLOGGED TABLE orders AS SELECT 1 AS id');
      const arrives = (): Promise<boolean> =>
        run(pg02, 'TABLE orders').then(
          ({ length }) => length === 1,
          () => false,
        );
      return {
        site: beforeSwitchover(),
        take: [0],
        fill: { '...': 'orders' },
        check: () => eventually(arrives),
      };
    }),
  );

  it(
    'an unlogged sequence',
    cures('resets-unlogged-sequences', async () => {
      await run(pg01, 'CREATE UNLOGGED SEQUENCE numbers', `SELECT nextval('numbers')`);
      return { site: beforeSwitchover(), fill: { '...': 'numbers' } };
    }),
  );

  it(
    'a database that pgcm may not search',
    cures('databases-not-searched', async () => {
      await run(
        pg01,
        'CREATE ROLE watcher LOGIN',
        'CREATE DATABASE cache',
        'REVOKE CONNECT ON DATABASE cache FROM PUBLIC',
      );
      return { site: beforeSwitchover('watcher'), fill: { '...': 'cache' } };
    }),
  );

  it(
    'the slot of a backup tool',
    cures('loses-physical-slots', async (t: TestContext) => {
      await run(pg01, `SELECT pg_create_physical_replication_slot('barman', true)`);
      t.after(() => run(pg02, `SELECT pg_drop_replication_slot('barman')`));
      return { site: beforeSwitchover(), take: [0], fill: { NAME: 'barman' } };
    }),
  );
});
