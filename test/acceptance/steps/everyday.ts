/** The examples of docs/operations.md, each block from its first line to its last. */
import assert from 'node:assert/strict';
import type { Hosts } from '../../../playground/hosts/hosts.js';
import { eventually } from '../../support/eventually.js';
import { commandsOf, inlineCommandOf } from '../../support/manual.js';
import { databaseHosts, primaryOf, sql, targetOf, untilWell } from '../installed-cluster.js';
import { whileWriting } from '../journey.js';
import { direct, patient, roles } from '../recovery.js';
import { ask, run } from './how-to.js';

const PAGE = 'docs/operations.md';

/** The page's examples name these. */
async function createShop(hosts: Hosts): Promise<void> {
  const primary = await primaryOf(hosts);
  if ((await direct(hosts, primary, "select 1 from pg_roles where rolname = 'shop'")) === '1') return;
  await direct(
    hosts,
    primary,
    `create role shop login password 'shop'; create role reports login password 'reports';
     create role migrator login createrole password 'migrator'; create database shop owner shop;`,
  );
}

export async function changeSettings(hosts: Hosts): Promise<void> {
  await createShop(hosts);
  await whileWriting(hosts, async () => {
    const said = await run(hosts, 'pg02', [
      `export EDITOR='sed -i /^log_min_duration_statement/s/1s/2s/'`,
      ...commandsOf(PAGE, 'Change settings and rules'),
    ]);
    // The rollback takes the edit back.
    assert.match(said, /log_min_duration_statement: 1s -> 2s/);
    assert.equal(await ask(hosts, 'pg01', 'show log_min_duration_statement'), '1s');
    assert.notEqual(await ask(hosts, 'pg01', 'show work_mem'), '16MB');
    assert.equal(await ask(hosts, 'pg03', 'show work_mem'), '64MB');
    const rules = "select count(*) from pg_hba_file_rules where user_name = '{shop}'";
    assert.equal(await ask(hosts, 'pg03', rules), '1');
  });
}

export async function restart(hosts: Hosts): Promise<void> {
  await whileWriting(hosts, async () => {
    for (const command of commandsOf(PAGE, 'Rolling restart')) await run(hosts, 'pg01', [command]);
    for (const host of databaseHosts) assert.equal(await ask(hosts, host, 'show max_connections'), '600');
  });
}

export async function chooseRoles(hosts: Hosts): Promise<void> {
  await createShop(hosts);
  const untilAdmitted = (role: string): Promise<void> =>
    eventually(async () => (await login(role)) === 0, { limit: 30_000, every: 500, what: `${role} logs in` });
  const login = async (role: string): Promise<number | null> =>
    (await hosts.run('app1', `psql -Xc 'select 1' postgresql://${role}:${role}@localhost:6432/shop`)).status;
  await whileWriting(hosts, async () => {
    await untilAdmitted('shop');
    assert.notEqual(await login('migrator'), 0);
    const said = await run(hosts, 'pg02', commandsOf(PAGE, 'Choose the roles that a host serves'));
    assert.match(said, /pgcm join .* --app[^]*migrator/);
    await untilAdmitted('migrator');
    assert.equal(await login('shop'), 0);
  });
}

export async function runLater(hosts: Hosts): Promise<void> {
  const nextYear = String(new Date().getFullYear() + 1);
  const commands = commandsOf(PAGE, 'Run later, watch and cancel', { 2030: nextYear });
  const [watch = '', cancel = ''] = commands.filter((command) => command.endsWith(' ID'));
  const scheduled = async (): Promise<readonly string[]> =>
    (await run(hosts, 'pg02', ['pgcm operations'])).match(/\b[\da-f]{8}\b/g) ?? [];
  await whileWriting(hosts, async () => {
    if ((await primaryOf(hosts)) === 'pg03') await run(hosts, 'pg02', ['pgcm failover']);
    await untilWell(hosts, 'pg02');
    await run(hosts, 'pg02', commands.slice(0, commands.indexOf(watch)));
    const ids = new Set(await scheduled());
    assert.equal(ids.size, 2);
    for (const id of ids) {
      const watching = hosts.run('pg01', watch.replace('ID', id), patient);
      await run(hosts, 'pg02', [cancel.replace('ID', id)]);
      assert.notEqual((await watching).status, 0);
    }
    assert.deepEqual(await scheduled(), []);
  });
}

export async function seeClientsAndLogs(hosts: Hosts): Promise<void> {
  await createShop(hosts);
  await whileWriting(hosts, async () => {
    const [all = '', some = '', logs = '', psql = ''] = commandsOf(PAGE, 'See the clients and the logs');
    const { primary, survivor } = await roles(hosts);
    assert.match(await run(hosts, survivor, [all]), /app1 +pooled +app +app/);
    assert.doesNotMatch(await run(hosts, survivor, [some]), /app1/);
    await sql(hosts, 'app1', "do $$ begin raise log 'a line for the log'; end $$");
    assert.match(await run(hosts, survivor, [logs]), /user=app,db=app.*a line for the log/);
    assert.match(await hosts.check(primary, psql, { input: 'select current_database()' }), /shop/);
  });
}

export async function keepUnloggedRows(hosts: Hosts): Promise<void> {
  const command = (pattern: RegExp): string => inlineCommandOf(PAGE, 'Unlogged tables and slots', pattern);
  const [failover = ''] = commandsOf(PAGE, 'Move the primary');
  await whileWriting(hosts, async () => {
    const [primary, target] = [await primaryOf(hosts), await targetOf(hosts, 'pg01')];
    const slot = command(/^SELECT/).replace('NAME', 'feed');
    await sql(
      hosts,
      'app1',
      'create unlogged table sessions as select 1; create unlogged table carts as select 1',
    );
    await direct(hosts, primary, slot);
    assert.equal((await hosts.run('pg01', failover, patient)).status, 3);
    await sql(hosts, 'app1', command(/^ALTER TABLE/).replace('...', 'carts'));
    await direct(hosts, primary, command(/^ALTER DATABASE/));
    await direct(hosts, target, slot);
    await run(hosts, 'pg01', [failover]);
    assert.equal(await primaryOf(hosts), target);
    assert.equal(await sql(hosts, 'app1', 'table carts; table sessions; drop table carts, sessions'), '1');
    for (const host of [primary, target])
      await direct(hosts, host, "select pg_drop_replication_slot('feed')");
  });
}
