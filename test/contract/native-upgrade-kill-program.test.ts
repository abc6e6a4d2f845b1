import assert from 'node:assert/strict';
import { it } from 'node:test';
import { sendSignal } from '../../src/adapters/postgres/process/processes.js';
import { eventually } from '../support/eventually.js';
import { becomeServerUser } from './server-process.js';
import { processesOf, Strikes } from './upgrade-faults.js';
import { CONTENT, NEW, OLD, UpgradedCluster } from './upgraded-cluster.js';

becomeServerUser();

it('no client sees an error if pg_upgrade is killed', async () => {
  const { results, clientErrors } = await new Strikes(
    async (cluster, { from }) => {
      const member = cluster.member(from);
      // Then it has started a server, which outlives it.
      await eventually(() => processesOf(member, /^\S*\/pg_restore\0/).length > 0, {
        limit: 120_000,
        every: 10,
      });
      for (const pid of processesOf(member, /^\S*\/pg_upgrade\0/)) sendSignal(pid, 'SIGKILL');
    },
    ['rehearse', 'convert'],
  ).run();
  assert.deepEqual([results, clientErrors], [['refused', 'undone', 'done', 'done'], []]); // oxfmt-ignore
});

it('a pg_upgrade that hangs is undone at the limit of the pause', async (t) => {
  const site = await UpgradedCluster.start();
  t.after(() => site.remove());
  const [primary, content] = [await site.cluster.primary(), await site.sql(CONTENT)];
  const predicted = Number(/Clients wait about ([\d.]+) s/.exec(await site.upgrade(0, '--dry-run'))?.[1]);
  // The second rehearsal must fit into the limit too, however busy the machine is by then.
  const upgrading = site.pgcm(4, 'upgrade', '--to', NEW, '--max-pause', `${Math.ceil(3 * predicted) + 15}s`);
  const real = (): number[] => processesOf(primary, /^\S*\/pg_upgrade\0.*\.pgcm-upgrade\0/);
  await eventually(() => real().length > 0, { limit: 180_000, every: 10 });
  for (const pid of real()) sendSignal(pid, 'SIGSTOP');
  assert.match(await upgrading, /Undone: the pause was about to exceed its limit/);
  await site.noticedNothing();
  await site.allRun(OLD, content);
});
