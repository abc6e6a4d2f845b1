/** Many services in one cluster, with `pgcm database`. */
import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import type { Hosts } from '../../../playground/hosts/hosts.js';
import { readmeHosts } from '../../../playground/hosts/installed.js';
import { databaseChange, databaseList } from '../../../src/cli/database/results.js';
import { eventually } from '../../support/eventually.js';
import { databaseHosts, primaryOf, switchOver, untilWell } from '../installed-cluster.js';
import { whileWriting } from '../journey.js';

const SERVICES = 'pay cart search users mail stock prices ratings tax ads billing user-api'.split(' ');

/** No host of the cluster is in it, so each needs its own rule. */
const NETWORK = '192.0.2.0/24';

/** Runs the command. @returns its changes, and the connection string of each role */
async function change(hosts: Hosts, host: string, words: string) {
  const printed = await hosts.check(host, `pgcm database ${words} --json`, { timeoutMs: 180_000 });
  const { changes, connections, notes } = databaseChange.parse(Buffer.from(printed), words);
  return { changes, notes, uris: new Map(connections.map(({ role, uri }) => [role, uri])) };
}

/** The journal has each command line of a test, so the password goes through stdin. */
const psql = (hosts: Hosts, host: string, uri: string | undefined, statements: string) =>
  hosts.run(host, 'read -r uri && psql -XAtqw -v ON_ERROR_STOP=1 "$uri"', {
    input: `${uri ?? assert.fail()}\n${statements}`,
  });

async function answer(hosts: Hosts, host: string, uri: string | undefined, input: string): Promise<string> {
  const { status, stdout, stderr } = await psql(hosts, host, uri, input);
  assert.equal(status, 0, stderr);
  return stdout.trim();
}

/** One client that stays connected, and one that logs in for each row. @returns stops them, and gives their number of rows */
function startLoad(hosts: Hosts, uri: string | undefined): () => Promise<number> {
  const insert = 'INSERT INTO invoices DEFAULT VALUES RETURNING 1;';
  const [client, going] = [`psql -XAtqw '${uri ?? assert.fail()}'`, `/run/going-${crypto.randomUUID()}`];
  const repeat = (work: string): string => `until [ -e ${going} ]; do ${work}; sleep 0.2; done`;
  const script = `${repeat(`echo '${insert}'`)} | ${client} & ${repeat(`${client} -c '${insert}'`)}; wait`;
  const running = hosts.run('app1', 'bash -s', { input: script, timeoutMs: 900_000 });
  return async () => {
    await hosts.check('app1', `touch ${going}`);
    const { stdout, stderr } = await running;
    assert.equal(stderr, '');
    assert.notEqual(stdout, '');
    return stdout.trim().split('\n').length;
  };
}

export async function addAndRotate(hosts: Hosts, test: TestContext): Promise<void> {
  await whileWriting(hosts, async () => {
    await untilWell(hosts, 'pg01');
    const primary = await primaryOf(hosts);
    const standby = databaseHosts.find((name) => name !== primary) ?? assert.fail();
    await hosts.check(standby, 'pgcm config set log_statement=all');
    const began = performance.now();
    const adding = `add pay --pool-size 30 --network ${NETWORK}`;
    const pay = await change(hosts, standby, adding);
    test.diagnostic(`adding one database took ${Math.round(performance.now() - began)} ms`);
    const rest = await change(hosts, primary, `add ${SERVICES.slice(1).join(' ')}`);
    const uris = new Map([...pay.uris, ...rest.uris]);

    for (const name of SERVICES) {
      const table = 'CREATE SCHEMA ledgers; CREATE TABLE ledgers.invoices (id serial)';
      await answer(hosts, 'app1', uris.get(`${name}_owner`), table);
      await answer(hosts, 'app1', uris.get(`${name}_app`), 'INSERT INTO ledgers.invoices DEFAULT VALUES');
    }
    await answer(hosts, 'app1', uris.get('pay_reader'), 'SELECT');
    for (const [role, database] of [
      ['pay_app', 'cart'],
      ['cart_app', 'pay'],
      ['cart_app', 'app'],
      ['cart_app', 'postgres'],
    ] as const) {
      const { stderr } = await psql(hosts, 'app1', uris.get(role)?.replace(/[^/]+$/, database), 'SELECT');
      assert.match(stderr, /rejected|permission denied/);
    }
    const direct = uris.get('pay_app')?.replace('localhost:6432', '127.0.0.1:5432');
    assert.match((await psql(hosts, primary, direct, 'SELECT')).stderr, /pg_hba.conf rejects/);
    assert.deepEqual((await change(hosts, primary, adding)).changes, []);
    assert.equal((await hosts.run('app1', 'pgcm database add evil')).status, 3);
    assert.equal((await hosts.run(standby, 'pgcm database add app')).status, 3);

    const input = 'ALTER ROLE pay_app SET search_path = ledgers';
    await hosts.check(primary, 'cd / && runuser -u postgres -- psql -Xq', { input });
    await hosts.check(
      primary,
      `cd / && runuser -u postgres -- psql -Xqc "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'pay_app'"`,
    );
    await hosts.check(standby, 'pgcm roles app1 app pay_app pay_reader');
    const rows = await rotateUnderLoad(hosts, standby, uris);
    assert.equal(
      await answer(hosts, 'app1', uris.get('pay_app'), 'SELECT count(*) FROM invoices'),
      String(rows + 1),
    );
    await hosts.check(standby, `pgcm roles app1 '*' && pgcm config unset log_statement`);

    const listed = databaseList.parse(
      Buffer.from(await hosts.check(standby, 'pgcm database list --json')),
      'list',
    );
    const { logins, poolSize, networks } =
      listed.databases.find(({ name }) => name === 'pay') ?? assert.fail();
    assert.deepEqual([logins, poolSize, networks], [['pay_app', 'pay_owner', 'pay_reader'], 30, [NETWORK]]);
    await requireNoTrace(hosts, [...uris.values()]);
  });
}

/** Moves the clients to the second login, switches over, and moves them back. @returns the number of new rows */
async function rotateUnderLoad(
  hosts: Hosts,
  on: 'pg01' | 'pg02' | 'pg03' | 'app1',
  uris: Map<string, string>,
): Promise<number> {
  let [stop, rows] = [startLoad(hosts, uris.get('pay_app')), 0];
  for (const [from, to] of [
    ['pay_app', 'pay_app_2'],
    ['pay_app_2', 'pay_app'],
  ] as const) {
    uris.set(to, (await change(hosts, on, 'rotate pay_app')).uris.get(to) ?? assert.fail());
    const stopOld = stop;
    stop = startLoad(hosts, uris.get(to));
    assert.equal((await hosts.run(on, `pgcm database retire ${from}`)).status, 3);
    if (from === 'pay_app') await switchOver(hosts, on);
    rows += await stopOld();
    await change(hosts, on, `retire ${from}`);
    assert.notEqual((await psql(hosts, 'app1', uris.get(from), 'SELECT')).status, 0);
  }
  rows += await stop();
  if ((await primaryOf(hosts)) !== 'pg01') await switchOver(hosts, on, 'pg01');
  return rows;
}

async function requireNoTrace(hosts: Hosts, uris: readonly string[]): Promise<void> {
  const history = await hosts.check('pg01', 'pgcm history');
  assert.match(history, /database retire pay_app_2\n.*root@pg0/);
  const input = uris.map((uri) => `${new URL(uri).password}\n`).join('');
  for (const host of Object.keys(readmeHosts)) {
    await hosts.check(host, 'journalctl >/run/journal.txt');
    const search =
      'grep -rlsFf - /run/journal.txt /var/log /var/lib/pgcm* /var/lib/etcd /etc/pgcm /etc/pgbouncer';
    assert.equal((await hosts.run(host, search, { input })).stdout, '');
    assert.equal(
      (await hosts.run(host, `grep -rls 'SCRAM-SHA-256[$]4096' /var/log /run/journal.txt`)).stdout,
      '',
    );
  }
}

/** A service's rules admit a host that joins later. Returns the check to run after the join. */
export async function limitBeforeJoin(hosts: Hosts): Promise<(host: string) => Promise<void>> {
  const { uris } = await change(hosts, 'pg02', `add late --network ${NETWORK}`);
  return (host) =>
    eventually(async () => (await psql(hosts, host, uris.get('late_app'), 'SELECT')).status === 0, {
      limit: 90_000,
      every: 1_000,
      what: `the rules admit ${host}`,
    });
}

/** Both services go on writing, and `startLoad` accepts no error. */
export async function getTableBack(hosts: Hosts): Promise<void> {
  const long = { timeoutMs: 600_000 };
  await untilWell(hosts, 'pg01');
  const { uris } = await change(hosts, 'pg01', 'add shop2 ledger2');
  const asOwner = (name: string, sql: string) => answer(hosts, 'app1', uris.get(`${name}_owner`), sql);
  for (const name of ['shop2', 'ledger2']) await asOwner(name, 'CREATE TABLE invoices (id serial)');
  const setUp =
    'install -d -o postgres -g postgres /mnt/shared/backups && pgcm backup setup /mnt/shared/backups';
  // The end of a backup is rounded up to a second.
  await hosts.check('pg01', `{ pgcm backup now || { ${setUp} && pgcm backup now; }; } && sleep 1`, long);
  const loads = ['shop2_app', 'ledger2_app'].map((role) => startLoad(hosts, uris.get(role)));
  await asOwner(
    'shop2',
    `CREATE TABLE events (id serial PRIMARY KEY) PARTITION BY RANGE (id);
     CREATE TABLE events_1 PARTITION OF events FOR VALUES FROM (1) TO (5000); CREATE TABLE events_2 PARTITION OF events DEFAULT;
     INSERT INTO events SELECT FROM generate_series(1, 10000); DROP TABLE events`,
  );

  const primary = await primaryOf(hosts);
  const listed = await hosts.check(primary, 'pgcm restore --list-drops --database shop2 --since 2m', long);
  const restore = `pgcm restore ${/^--to '.*?'/m.exec(listed)?.[0] ?? assert.fail(listed)} --database shop2 --table events`;
  const standby = databaseHosts.find((name) => name !== primary) ?? assert.fail();
  assert.equal((await hosts.run(standby, restore, long)).status, 3);
  await hosts.check(primary, restore, long);
  const use = 'INSERT INTO events DEFAULT VALUES; SELECT count(*) FROM events';
  assert.equal(await answer(hosts, 'app1', uris.get('shop2_app'), use), '10001');
  for (const stop of loads) await stop();
  assert.equal(await hosts.check(primary, `find /var/lib/postgresql -maxdepth 4 -name '*part-*'`), '');
}
