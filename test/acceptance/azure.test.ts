import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { AZURE_CONTAINER, AZURE_KEY, startAzurite } from '../../playground/azurite.js';
import { Hosts } from '../../playground/hosts/hosts.js';
import { readmeHosts } from '../../playground/hosts/installed.js';
import { eventually } from '../support/eventually.js';
import { sql } from './installed-cluster.js';
import { addInstalledHost } from './readme-disks.js';

describe('backups of an installed host in Azurite', () => {
  let hosts: Hosts;
  let kit: string;
  const on = (host: string, command: string): Promise<string> =>
    hosts.check(host, command, { timeoutMs: 600_000 });
  const asPostgres = async (query: string): Promise<string> =>
    (await on('pg01', `cd / && runuser -u postgres -- psql -XAt -c '${query}'`)).trim();
  before(async () => {
    hosts = await Hosts.create({ name: 't-azure' });
    for (const host of ['pg01', 'pg02', 'app1'] as const)
      await addInstalledHost(hosts, host, readmeHosts[host]);
    await startAzurite(hosts, 'app1', 'pg01');
    await on('pg01', 'pgcm init');
  });
  after(() => hosts.end());

  it('are set up with a connection string, whose key stays secret', async () => {
    await sql(hosts, 'pg01', 'create table marks as select 1 as id');
    await on(
      'pg01',
      `pgcm backup setup ${AZURE_CONTAINER}/shop --storage-credentials-file azure.key --storage-ca-file azure.crt --encrypt --verify-every 0`,
    );
    kit = await on('pg01', 'pgcm backup kit');
    await on('pg01', 'pgcm backup now');
    const seen = await on(
      'pg01',
      'journalctl; cat /var/log/postgresql/*.log /proc/*/cmdline; pgcm config list --json',
    );
    assert.deepEqual(
      [kit, seen].map((text) => text.includes(AZURE_KEY)),
      [true, false],
    );
  });

  it('bring a lost cluster back on a host that has only the kit, with the commits after the backup', async () => {
    await sql(hosts, 'pg01', 'insert into marks values (2)');
    const last = await asPostgres('select pg_walfile_name(pg_switch_wal())');
    await eventually(
      async () => (await asPostgres('select last_archived_wal from pg_stat_archiver')) >= last,
      { limit: 60_000, every: 500 },
    );
    await hosts.kill('pg01');
    await hosts.check('pg02', 'cat >pgcm-kit.json', { input: kit });
    await on('pg02', 'pgcm init --from-backup pgcm-kit.json --force');
    assert.equal(await sql(hosts, 'pg02', 'select sum(id) from marks'), '3');
    await on('pg02', 'pgcm backup now && pgcm backup verify');
  });

  it('can be reached with a new key, if that in the kit is outdated', async () => {
    await hosts.kill('pg02');
    await hosts.check('app1', 'cat >pgcm-kit.json', { input: kit.replace(AZURE_KEY, 'b2xk') });
    const place = `${AZURE_CONTAINER}/shop --storage-endpoint app1:10000 --storage-ca-file azurite/storage.crt`;
    await on(
      'app1',
      `AZURE_STORAGE_KEY=${AZURE_KEY} pgcm init --from-backup pgcm-kit.json --force --repository ${place}`,
    );
    assert.equal(await sql(hosts, 'app1', 'select sum(id) from marks'), '3');
  });
});
