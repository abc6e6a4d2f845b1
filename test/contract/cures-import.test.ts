import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { shellWord } from '../../src/util/text/shell-word.js';
import { cures, type AdviceSite } from '../support/advice.js';
import { onCluster } from './advice-sites.js';
import { ImportSite } from './import-site.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

describe('the advice during an import', () => {
  let hosts: ImportSite;
  let site: AdviceSite;
  before(async () => {
    hosts = await ImportSite.start();
    await hosts.createDatabase('app');
    await hosts.allowWayBack();
    site = onCluster(hosts.cluster);
  });
  after(() => hosts.remove());

  it(
    "a role with the name of PgBouncer's administrator",
    cures('name-shut-out', async () => {
      await hosts.sql('cluster', 'postgres', `CREATE ROLE pgbouncer LOGIN PASSWORD 'own'`);
      return { site, fill: { NEW_NAME: 'pooler' } };
    }),
  );

  it(
    'a slot that was dropped on the source',
    cures('import-replication-fails', async () => {
      await hosts.pgcm(0, 'import', 'copy', ...hosts.from());
      await hosts.sql(
        'source',
        'app',
        'ALTER ROLE mover NOLOGIN',
        `SELECT pg_terminate_backend(pid, 10000) FROM pg_stat_activity WHERE usename = 'mover'`,
        'SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots',
        'ALTER ROLE mover LOGIN',
        'INSERT INTO written DEFAULT VALUES',
      );
      return {
        site,
        take: [0],
        fill: { URI: hosts.from().map(shellWord).join(' ') },
        check: () => hosts.becomesEqual('app'),
      };
    }),
  );

  it(
    'an import that has switched',
    cures('import-under-way', async () => {
      await hosts.pgcm(0, 'import', 'copy', ...hosts.from());
      await hosts.pgcm(0, 'import', 'switch', '--max-pause=2m');
      return { site, check: async () => assert.deepEqual(await hosts.traces('cluster', 'app'), []) };
    }),
  );
});
