/** A standby that leaves, and is written to without a promotion. */
import assert from 'node:assert/strict';
import type { Hosts } from '../../../playground/hosts/hosts.js';
import { eventually } from '../../support/eventually.js';
import { primaryOf, untilWell } from '../installed-cluster.js';
import { whileWriting } from '../journey.js';
import { patient } from '../recovery.js';

const asPostgres = 'cd / && runuser -u postgres --';
const data = '/var/lib/postgresql/*/pgcm';
const control = `${asPostgres} /usr/lib/postgresql/*/bin/pg_ctl -D ${data}`;
const nextFile = `${asPostgres} psql -c "SELECT pg_create_restore_point('next'), pg_switch_wal()"`;

export async function joinAgain(hosts: Hosts): Promise<void> {
  const run = (host: string, command: string): Promise<string> => hosts.check(host, command, patient);
  const primary = await primaryOf(hosts);
  const stray = primary === 'pg03' ? 'pg02' : 'pg03';
  await run(primary, 'install -d -o postgres /mnt/shared/backups');
  await run(primary, 'pgcm backup setup /mnt/shared/backups --verify-every 0 && pgcm backup now');

  await whileWriting(hosts, async () => {
    await run(stray, `pgcm leave && rm ${data}/standby.signal`);
    // One command, because its end kills what it has started. The new files have the names that the primary will use next.
    await run(
      stray,
      `${control} start -l /dev/null -o '-c ssl=off -c synchronous_commit=local' &&
     ${asPostgres} psql -c 'CREATE TABLE own AS SELECT 7' && for file in 1 2 3 4; do ${nextFile}; done &&
     ${control} stop && ls ${data}/pg_wal/archive_status/*.ready`,
    );

    const join = await run(primary, 'pgcm token');
    const { stdout, stderr } = await hosts.run(stray, join, patient);
    assert.match(stdout + stderr, /may have commits that the cluster lacks: it has run as a primary/);
    const hasRow = async (): Promise<boolean> =>
      (await hosts.run(stray, `${asPostgres} psql -Atc 'TABLE own'`)).stdout === '7\n';
    await eventually(hasRow, { limit: 30_000, every: 500 });
    assert.match(await run(stray, 'pgcm rejoin --yes'), /also discards the WAL files/);
    await run(stray, join);

    for (let file = 0; file < 6; file += 1) await run(primary, nextFile);
  });
  await run(primary, 'pgcm backup verify');
  assert.doesNotMatch(await untilWell(hosts, primary), /still has to archive/);
  for (const host of [primary, stray])
    assert.equal(await run(host, `find /var/lib/pgcm -path '*/wal-spool/*/0*' ! -name '*.ready'`), '', host);
}
