/** The first page of the manual, as it is written. It expects that pg01 is the primary. */
import assert from 'node:assert/strict';
import { basename } from 'node:path';
import type { Hosts } from '../../../playground/hosts/hosts.js';
import { readmeHosts, type ReadmeHost } from '../../../playground/hosts/installed.js';
import type { JsonRecord } from '../../../src/adapters/etcd/stores/json-record.js';
import { setupResult, tokenResult } from '../../../src/cli/setup/results.js';
import { blocksIn, sectionOf } from '../../support/manual.js';
import { primaryOf, sql, untilWell } from '../installed-cluster.js';
import { whileWriting } from '../journey.js';
import { Command } from '../playground-command.js';
import { bootInstalledHosts } from '../readme-disks.js';
import { limitBeforeJoin } from './services.js';

const blocksOf = (heading: string) => blocksIn(sectionOf('docs/start.md', heading));
const names = Object.keys(readmeHosts) as ReadmeHost[];

// Unlike a login shell, `hosts.check` ends the server that a restore leaves behind.
const lasting = (command: string) => command.replace(/^pgcm restore/, 'systemd-run --scope --quiet $&');
const run = (hosts: Hosts, host: string, command: string, input = '') =>
  hosts.check(host, lasting(command), { timeoutMs: 300_000, input });

const ask = async <T, Json>(hosts: Hosts, record: JsonRecord<T, Json>, host: string, command: string) =>
  record.parse(Buffer.from(await run(hosts, host, `${command} --json`)), command);

async function follow(hosts: Hosts, heading: string, input = ''): Promise<string> {
  const lines = [
    ...blocksOf(heading)
      .join('\n')
      .matchAll(/^(\w+)\$ (.+)$/gm),
  ];
  assert.notEqual(lines.length, 0);
  let said = '';
  for (const [, host = '', command = ''] of lines)
    for (const one of host === 'all' ? names : [host]) said += await run(hosts, one, command, input);
  return said;
}

export async function install(name: string): Promise<Hosts> {
  const hosts = await bootInstalledHosts(name);
  try {
    // The test of the README runs the commands of the first section.
    const { tokens } = await ask(hosts, setupResult, 'pg01', 'pgcm init');
    await Promise.all(
      names
        .slice(1)
        .map((host) =>
          run(hosts, host, tokens?.[host === 'app1' ? 'app' : 'database'].command ?? assert.fail()),
        ),
    );
    await untilWell(hosts, 'pg01');
    return hosts;
  } catch (error) {
    await hosts.end();
    throw error;
  }
}

export async function createDatabase(hosts: Hosts): Promise<void> {
  await whileWriting(hosts, async () => {
    assert.match(await follow(hosts, '2. Look at the cluster'), /All is well. pg01 is the primary/);
    const said = await follow(hosts, '3. Create a database and its roles');
    await follow(hosts, '4. Admit a network');
    // In place of psql's prompts.
    const passwords = [...said.matchAll(/postgresql:\/\/(\w+:\w+)@/g)].map(([, login]) => `*:*:*:${login}\n`);
    for (const host of ['app1', 'pg01'])
      await run(hosts, host, 'umask 077 && cat >/root/.pgpass', passwords.join(''));
    assert.match(await follow(hosts, '5. Connect'), /CREATE TABLE\s*INSERT 0 1/);
    const outside = await hosts.run('pg01', 'psql postgresql://shop_app@127.0.0.1:5432/shop');
    assert.match(outside.stderr, /pg_hba.conf rejects connection/);
  });
}

export async function movePrimary(hosts: Hosts): Promise<void> {
  await whileWriting(hosts, async () => {
    await untilWell(hosts, 'pg01');
    await follow(hosts, '6. Move the primary');
    assert.equal(await primaryOf(hosts), 'pg01');
  });
}

export async function backUpAndRestore(hosts: Hosts): Promise<void> {
  if ((await sql(hosts, 'app1', "select 1 from pg_database where datname = 'shop'")) === '')
    await createDatabase(hosts);
  await whileWriting(hosts, async () => {
    await follow(hosts, '7. Back up');
    const said = await follow(hosts, '8. Restore');
    assert.match(said, /1 \| tea/);
    const printed = (label: string) =>
      new RegExp(`^${label}: +(.*)`, 'm').exec(said)?.[1] ?? assert.fail(said);
    await run(hosts, 'pg01', `cd / && ${printed('Afterwards').replace(/;.*/, '')}`);
    await run(hosts, 'pg01', printed('Start again'));
    assert.match(
      await run(hosts, 'pg01', printed('Connect').replace('DATABASE', 'shop'), 'TABLE orders'),
      /tea/,
    );
    await run(hosts, 'pg01', `cd / && ${printed('Afterwards')} && test ! -e /var/tmp/drill`);
  });
}

export async function openMetrics(hosts: Hosts): Promise<void> {
  await whileWriting(hosts, async () => {
    await follow(hosts, '10. Set up Prometheus');
    await run(hosts, 'pg01', 'test -f /usr/share/pgcm/monitoring/alerts.yml');
    await untilWell(hosts, 'pg01');
    const targets = blocksOf('10. Set up Prometheus')[1]?.match(/[\d.]+:\d+/g) ?? [];
    assert.equal(targets.length, 7);
    for (const target of targets) {
      const script = `fetch('http://${target}/metrics').then((one) => one.text()).then(console.log)`;
      assert.match(await run(hosts, 'pg02', '/usr/lib/pgcm/bin/node', script), /^pgcm_build_info/m);
    }
  });
}

export async function addHostByScript(hosts: Hosts): Promise<void> {
  const untilAdmitted = await limitBeforeJoin(hosts);
  const add = new Command(['--name', basename(hosts.paths.directory), 'add', 'app2'], {});
  assert.equal(await add.status(), 0, add.output);
  await run(
    hosts,
    'app2',
    'apt-get install --yes --no-install-recommends ./pgcm.deb --with-source ./pgbouncer.deb',
  );
  const { token, via, kind, command } = await ask(hosts, tokenResult, 'pg02', 'pgcm token --app');
  assert.deepEqual(
    [kind, command],
    ['app', `echo ${token} | pgcm join ${via} --token-file /dev/stdin --app`],
  );
  assert.equal((await ask(hosts, setupResult, 'app2', `${command} --dry-run`)).result, 'planned');
  const { steps, tokens, ...joined } = await ask(hosts, setupResult, 'app2', command);
  assert.equal(tokens, undefined);
  assert.deepEqual(joined, { result: 'done', name: 'app2', address: '10.0.0.5', kind: 'app' });
  assert.notEqual(steps.length, 0);
  // Without the recommended packages, the host has no psql.
  await run(hosts, 'app2', 'apt-get install --yes --no-install-recommends postgresql-client-15');
  await untilAdmitted('app2');
}
