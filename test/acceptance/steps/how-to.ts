/** The commands of the how-to pages. */
import assert from 'node:assert/strict';
import type { Hosts } from '../../../playground/hosts/hosts.js';
import type { ReadmeHost } from '../../../playground/hosts/installed.js';
import { eventually } from '../../support/eventually.js';
import { commandsOf, inlineCommandOf } from '../../support/manual.js';
import { databaseHosts, primaryOf, sql, targetOf, untilWell } from '../installed-cluster.js';
import { whileWriting } from '../journey.js';
import { patient } from '../recovery.js';

const operations = 'docs/operations.md';
const troubleshooting = 'docs/troubleshooting.md';

/** The values for the placeholders in the commands for PostgreSQL. */
async function pathsOn(hosts: Hosts): Promise<Record<'VERSION' | 'DATA' | 'DATA_DIRECTORY', string>> {
  const VERSION = (await hosts.check('pg01', 'ls /usr/lib/postgresql')).trim();
  const DATA = `/var/lib/postgresql/${VERSION}/pgcm`;
  return { VERSION, DATA, DATA_DIRECTORY: DATA };
}

/** Runs the commands as root in one shell, and fails if one of them fails. */
export const run = (hosts: Hosts, host: string, commands: readonly string[]): Promise<string> =>
  hosts.check(host, ['set -e', ...commands].join('\n'), patient);
const asPostgres = (command: string): string => `cd / && runuser -u postgres -- ${command}`;
export const ask = async (hosts: Hosts, host: string, query: string): Promise<string> =>
  (await hosts.run(host, asPostgres(`psql -XAtc "${query}"`))).stdout.trim();
/** The manual needs etcdctl only for an etcd of the site. This one stands in for it. */
const etcdctl = [
  'export ETCDCTL_ENDPOINTS=https://localhost:2379 ETCDCTL_CACERT=/etc/pgcm/tls/ca.crt',
  'export ETCDCTL_CERT=/etc/pgcm/tls/host.crt ETCDCTL_KEY=/etc/pgcm/tls/host.key',
];

export async function lookAndMove(hosts: Hosts): Promise<void> {
  await whileWriting(hosts, async () => {
    assert.match(await run(hosts, 'pg02', commandsOf(operations, 'Check the cluster')), /All is well/);
    assert.match(await run(hosts, 'pg02', commandsOf(troubleshooting, 'Fix a problem')), /All is well/);
    assert.match(
      await run(hosts, 'pg02', commandsOf(troubleshooting, 'A member does not work')),
      /native\.decision/,
    );

    const [old, target] = [await primaryOf(hosts), await targetOf(hosts, 'pg01')];
    const [toAny = '', toChosen = ''] = commandsOf(operations, 'Move the primary', { pg03: old });
    await run(hosts, 'pg01', [toAny]);
    assert.equal(await primaryOf(hosts), target);
    await untilWell(hosts, 'pg01');
    await run(hosts, 'pg01', [toChosen, ...commandsOf(troubleshooting, 'A failover command died')]);
    assert.equal(await primaryOf(hosts), old);
  });
}

const STOP = 'Stop PostgreSQL on one host';

export async function stopPostgresOn(hosts: Hosts, host: ReadmeHost): Promise<void> {
  const [move = '', ...stop] = commandsOf(operations, STOP, await pathsOn(hosts));
  await run(hosts, host, (await primaryOf(hosts)) === host ? [move, ...stop] : stop);
  assert.equal((await hosts.run(host, 'pidof postgres')).status, 1);
}

export async function stopPostgres(hosts: Hosts): Promise<void> {
  await whileWriting(hosts, async (writers) => {
    const host = await primaryOf(hosts);
    await stopPostgresOn(hosts, host);
    await writers.untilAllWrite();
    await run(hosts, host, [inlineCommandOf(operations, STOP, /^systemctl start/)]);
    await untilWell(hosts, host);
  });
}

export async function changeOption(hosts: Hosts): Promise<void> {
  await whileWriting(hosts, async () => {
    const restart = inlineCommandOf(
      'docs/install.md',
      'What a host runs',
      /^systemctl restart pgcm-supervise/,
    );
    const change = `sed -i 's/^#sync-standbys = 1$/sync-standbys = 2/' /etc/pgcm/config.toml`;
    for (const host of databaseHosts) await run(hosts, host, [change, restart]);
    const primary = await primaryOf(hosts);
    await eventually(
      async () => /^FIRST 2 /.test(await ask(hosts, primary, 'show synchronous_standby_names')),
      {
        limit: 60_000,
        every: 200,
        what: 'commits wait for two standbys',
      },
    );
    await untilWell(hosts, 'pg01');
  });
}

export async function compactEtcd(hosts: Hosts): Promise<void> {
  await whileWriting(hosts, async () => {
    const [status = ''] = commandsOf(troubleshooting, 'etcd is full');
    const [, REVISION = ''] = /"Revision" : (\d+)/.exec(await run(hosts, 'pg01', [...etcdctl, status])) ?? [];
    const said = await run(hosts, 'pg01', [
      ...etcdctl,
      ...commandsOf(troubleshooting, 'etcd is full', { REVISION }),
    ]);
    assert.match(said, new RegExp(`compacted revision ${REVISION}\\b`));
    assert.equal(said.match(/^Finished defragmenting/gm)?.length, 3);
    await untilWell(hosts, 'pg01');
  });
}

export async function replaceRecord(hosts: Hosts): Promise<void> {
  const NODE = await primaryOf(hosts);
  const remove = commandsOf(troubleshooting, 'All members that may be promoted are lost');
  assert.equal((await run(hosts, NODE, [...etcdctl, ...remove])).trim(), '1');
  await run(hosts, NODE, commandsOf(troubleshooting, 'The record of who may be promoted is lost', { NODE }));
  await untilWell(hosts, 'pg01');
  await sql(hosts, 'app1', 'create table after_adopt ()');
}

export async function lowerLimit(hosts: Hosts): Promise<void> {
  const [page, heading] = ['docs/settings.md', 'Change max_connections or another limit'] as const;
  const [restartStandby = '', ...restartPrimary] = commandsOf(page, heading, await pathsOn(hosts)).map(
    asPostgres,
  );
  const primary = await primaryOf(hosts);
  for (const host of databaseHosts)
    await run(hosts, host, [asPostgres(`psql -Xc 'alter system set max_connections = 90'`)]);
  // As in a login session, the server outlives the command. The test's own unit would take it down.
  const inSession = (command: string): string =>
    command.replace('runuser', 'systemd-run --scope --quiet runuser');
  await run(hosts, primary, [
    inlineCommandOf(page, heading, /maintenance on/),
    ...restartPrimary.map(inSession),
  ]);
  const status = async (): Promise<string> => (await hosts.run(primary, 'pgcm status')).stdout;
  await eventually(
    async () => (await status()).match(/^pg0\d +\S+ +(primary|standby .* streaming) /gm)?.length === 3,
    { limit: 60_000 },
  );
  await run(hosts, primary, [inlineCommandOf(page, heading, /maintenance off/)]);
  assert.equal(await primaryOf(hosts), primary);
  for (const host of [primary, ...databaseHosts.filter((name) => name !== primary)]) {
    if (host !== primary) await run(hosts, host, [restartStandby]);
    await eventually(async () => (await ask(hosts, host, 'show max_connections')) === '90', {
      limit: 60_000,
      every: 200,
      what: `${host} runs with the lower limit`,
    });
    await untilWell(hosts, host);
  }
}
