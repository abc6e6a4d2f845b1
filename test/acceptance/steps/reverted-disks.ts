/** A host whose disks go back to a snapshot. */
import assert from 'node:assert/strict';
import type { Hosts } from '../../../playground/hosts/hosts.js';
import type { ReadmeHost } from '../../../playground/hosts/installed.js';
import type { Fault } from '../../support/advice.js';
import { eventually } from '../../support/eventually.js';
import { asRoot } from '../advice-site.js';
import { sql, untilWell } from '../installed-cluster.js';
import { whileWriting } from '../journey.js';
import { insert, patient, roles, untilStatus, untilWritten } from '../recovery.js';

/** Both entitled members lose their power, and `victim` returns without its last 20 commits. */
async function revert(
  hosts: Hosts,
  role: 'primary' | 'sync',
  round: string,
  beforeLoss?: () => Promise<unknown>,
): Promise<[ReadmeHost, ReadmeHost]> {
  const { primary, sync } = await roles(hosts);
  const [victim, other] = role === 'primary' ? [primary, sync] : [sync, primary];
  await hosts.snapshot(victim);
  assert.deepEqual({ ...(await roles(hosts)), survivor: '' }, { primary, sync, survivor: '' });
  await insert(hosts, primary, round, 20);
  await beforeLoss?.();
  await Promise.all([victim, other].map((name) => hosts.kill(name)));
  await hosts.revert(victim);
  await hosts.start(victim);
  return [victim, other];
}

const rowsOf = (hosts: Hosts, round: string): Promise<string> =>
  sql(hosts, 'app1', `select count(*) from t where round = '${round}'`);

export async function returnFirst(hosts: Hosts): Promise<void> {
  await sql(hosts, 'app1', 'create table if not exists t (round text, n int, primary key (round, n))');
  await whileWriting(
    hosts,
    async () => {
      for (const role of ['primary', 'sync'] as const) {
        const [victim, other] = await revert(hosts, role, role);
        const log = 'journalctl --boot --unit pgcm-supervise';
        await hosts.check(
          victim,
          `until ${log} | grep -q 'the primary is lost'; do sleep 0.5; done`,
          patient,
        );
        await hosts.start(other);
        await untilWell(hosts, 'app1');
        // Either of them may be the primary now, because the victim can fetch its WAL from the third member.
        assert.equal(await rowsOf(hosts, role), '20');
      }
    },
    { errors: 'allowed' },
  );
}

export async function returnAlone(hosts: Hosts): Promise<Fault> {
  await sql(hosts, 'app1', 'create table if not exists t (round text, n int, primary key (round, n))');
  const { survivor } = await roles(hosts);
  // Without its pgcm, the third member does not offer the WAL that the victim lacks.
  const [victim, other] = await revert(hosts, 'primary', 'late', () =>
    hosts.check(survivor, 'systemctl stop pgcm-supervise'),
  );
  await untilWritten(hosts);
  assert.equal(await rowsOf(hosts, 'late'), '0');
  await hosts.check(survivor, 'systemctl start pgcm-supervise');
  await hosts.start(other);
  await untilStatus(hosts, 'app1', /(?=.*has 20 commits that the cluster lacks).*pgcm salvage/);
  // The text merges similar findings.
  const namesBoth = async (): Promise<boolean> => {
    const { stdout } = await hosts.run('app1', 'pgcm status --json');
    return [other, survivor].every((name) =>
      stdout.includes(`${name} has 20 commits that the cluster lacks`),
    );
  };
  await eventually(namesBoth, { limit: 120_000, every: 1_000 });

  await hosts.check(other, 'until pgcm salvage; do sleep 1; done', patient);
  await hosts.check(other, 'pgcm salvage --database app --table t --save /root/rows', patient);
  await hosts.check(victim, 'cat >/root/rows', { input: await hosts.check(other, 'cat /root/rows') });
  const said = await hosts.check(victim, 'pgcm salvage --load /root/rows', patient);
  // These are the INSERT of the missing rows, and the DROP of the new schema.
  await hosts.check(victim, 'pgcm psql -X -v ON_ERROR_STOP=1 app', {
    input: said.match(/^ {4}\S.*;$/gm)?.join('\n') ?? '',
  });
  assert.equal(await rowsOf(hosts, 'late'), '20');
  assert.equal((await hosts.run(other, 'pgcm rejoin')).status, 3);
  await hosts.check(survivor, 'pgcm rejoin --yes', patient);
  return { site: asRoot(hosts, victim), says: new RegExp(`${other} has 20`), take: [-1] };
}
