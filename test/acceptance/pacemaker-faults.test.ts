import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { asPostgres } from '../../playground/cluster.js';
import { Arena } from '../faults/arena.js';
import { needsPacemaker, subset } from '../faults/cases.js';
import { HeldRun } from '../faults/held-run.js';
import { loseQuorum, nextSucceeds, orphanLimit, regainQuorum, untilNothingIsLeft } from '../faults/quorum.js';
import { runCase } from '../faults/run-case.js';
import { expiryLimit, underLoad } from '../faults/under-load.js';
import { eventually, stays } from '../support/eventually.js';
import { Cluster } from './cluster.js';
import { firstAdvice, switchOverWithout } from './pacemaker-away.js';

// This file contains the fault injection tests that need a Pacemaker cluster. For native clusters, see
// dependencies.test.ts and faults-subset.test.ts.

describe('failures in a cluster with Pacemaker', () => {
  let arena: Arena;
  let cluster: Cluster;
  before(async () => {
    arena = await Arena.in(await Cluster.up('t-pacemaker-faults', { agent: 'pgcm' }));
    cluster = arena.cluster;
  });
  after(() => arena.down());

  for (const one of subset.filter(needsPacemaker)) {
    it(`a process is killed or frozen during a switchover: ${one.name}`, async () => {
      const { violations, evidence } = await runCase(arena, one);
      assert.deepEqual(violations, [], `${violations.join('\n')}\n\n${evidence}`);
    });
  }

  it('if etcd loses quorum during a switchover, the pause still expires, and only one node ends up as the primary', async () => {
    await cluster.heal();
    const roles = await arena.roles();
    await underLoad(arena, async (load) => {
      const held = await HeldRun.at(cluster, 'migrate', 'answer');
      for (const bouncer of cluster.bouncers)
        assert.equal(await isPaused(bouncer), true, `the PgBouncer of ${bouncer} is not paused`);
      await loseQuorum(cluster);
      try {
        await held.release();
        // Without etcd, pgcm cannot publish a new primary. The pause must expire anyway, even though PgBouncer then
        // sends its clients to the old primary.
        const allRun = async (): Promise<boolean> =>
          (await Promise.all(cluster.bouncers.map(isPaused))).every((paused) => !paused);
        await eventually(allRun, { limit: expiryLimit, every: 200, what: 'no PgBouncer is paused' });
      } finally {
        await regainQuorum(cluster);
      }
      assert.ok([4, 5, 6].includes(await held.run.status(120_000)), held.run.text);
      // A promotion needs etcd, which is now back. The old primary and the target both have every acknowledged
      // commit, so either of them may become the primary.
      await eventually(() => arena.primariesNow().length === 1, {
        limit: orphanLimit,
        every: 100,
        what: 'exactly one node is a primary',
      });
      assert.ok(
        [roles.old, roles.target].includes(arena.primariesNow()[0] ?? ''),
        `the primary is ${arena.primariesNow().join()}, which may lack acknowledged commits`,
      );
      await load.untilAllRun(expiryLimit);
      await untilNothingIsLeft(cluster);
      await nextSucceeds(cluster);
    });
  });

  /** Whether PgBouncer has paused the database `app`. `paused` is the second-to-last column of SHOW DATABASES. */
  async function isPaused(bouncer: string): Promise<boolean> {
    const console = ['-h', '/var/run/postgresql', '-p', '6432', '-U', 'pgbouncer', 'pgbouncer'];
    const rows = await cluster.output(bouncer, 'psql', '-XAtc', 'SHOW DATABASES', ...console);
    const app = rows.split('\n').find((row) => row.startsWith('app|'));
    assert.ok(app !== undefined, `the PgBouncer of ${bouncer} has no database app: ${rows}`);
    return app.split('|').at(-2) === '1';
  }

  const says = (node: string, pattern: RegExp, mark: number) => async (): Promise<boolean> => {
    const lines = await cluster.logSince(node, 'pgcm-supervise', mark);
    return lines.some((line) => pattern.test(JSON.stringify(line)));
  };

  /**
   * Replaces a program on a host with a shell script, or removes the program if `script` is empty. Returns a function
   * that restores the program.
   */
  async function replace(host: string, program: string, script: string): Promise<() => Promise<void>> {
    const path = await cluster.output(host, 'sh', '-c', `command -v ${program}`);
    await cluster.output(host, 'mv', path, `${path}.real`);
    const write = `printf '#!/bin/sh\\n%s\\n' "$1" > "$2"; chmod 755 "$2"`;
    if (script !== '') await cluster.output(host, 'sh', '-c', write, '-', script, path);
    return async () => {
      await cluster.output(host, 'mv', '-f', `${path}.real`, path);
    };
  }

  for (const [what, program, script, expected] of [
    ['crm_mon is missing', 'crm_mon', '', /crm_mon.*(cannot be started|exit status)/],
    ['crm_mon is slow', 'crm_mon', 'sleep 30', /crm_mon.*did not exit within/],
    ['crm_mon prints invalid XML', 'crm_mon', 'echo "<pacemaker"', /incomplete or invalid XML/],
    ['corosync-cfgtool fails', 'corosync-cfgtool', 'echo broken >&2; exit 1', /corosync-cfgtool.*broken/],
  ] as const) {
    it(`${what}: supervise logs the problem, keeps the primary's address in etcd, and recovers`, async () => {
      const primary = await cluster.primary();
      const mark = await cluster.logMark(primary, 'pgcm-supervise');
      const restore = await replace(primary, program, script);
      // supervise caches the node addresses from corosync-cfgtool. Restart supervise, so that it calls the tool again.
      if (program === 'corosync-cfgtool') await cluster.service(primary, 'restart', 'pgcm-supervise');
      const pid = await cluster.pid(primary, 'pgcm-supervise');
      // Later, the test deletes the route (the primary's address) from etcd. Stop supervise on the standbys, so that
      // only supervise on the primary can restore the route.
      const others = cluster.nodes.filter((name) => name !== primary);
      for (const other of others) await cluster.service(other, 'stop', 'pgcm-supervise');
      try {
        await eventually(says(primary, expected, mark), {
          limit: 20_000,
          every: 100,
          what: `supervise has logged ${expected.source}`,
        });
        // cluster.key() reads the route from etcd.
        assert.equal(await cluster.key(), cluster.addressOf(primary));
        await cluster.etcdctl('del', '/master');
        await restore();
        await eventually(async () => (await cluster.key()) === cluster.addressOf(primary), {
          limit: 5_000,
          every: 50,
          what: 'supervise has repaired the route',
        });
        assert.equal(await cluster.pid(primary, 'pgcm-supervise'), pid, 'supervise has exited');
      } finally {
        for (const other of others) await cluster.service(other, 'start', 'pgcm-supervise');
      }
    });
  }

  it('a third node in standby mode does not stop a switchover, and status says how to bring it back', () =>
    switchOverWithout(cluster, 'standby mode'));

  it('a third node with a stopped stack does not stop a switchover', () =>
    switchOverWithout(cluster, 'stopped stack'));

  it('after pg_ctl restart of the primary in maintenance mode, the first advice of status restores writes', async () => {
    await cluster.heal();
    const primary = await cluster.primary();
    await cluster.output(primary, 'crm_attribute', '--name', 'maintenance-mode', '--update', 'true');
    await cluster.output(primary, 'crm_resource', '--wait');
    const { data } = cluster.playground.postgres;
    const restart = `cd / && /usr/lib/postgresql/$(cat ${data}/PG_VERSION)/bin/pg_ctl restart -m fast -D ${data} --log /var/log/postgresql/by-hand.log`;
    await cluster.output(primary, ...asPostgres('sh', '-c', restart));
    const { text, command } = await firstAdvice(cluster);
    assert.match(text, /pgcm sees no primary/);
    await cluster.output(primary, 'sh', '-c', command);
    const write = ['psql', '-Xc', 'select txid_current()', 'host=app01 port=6432 dbname=app user=app'];
    await eventually(async () => (await cluster.run('client01', ...write)).status === 0, {
      ...{ limit: 60_000, every: 200, what: 'clients can write' },
    });
    await cluster.heal();
  });

  it('a node that is cut off does not change the primary address in etcd, and logs that it has no quorum', async () => {
    const primary = await cluster.primary();
    const node = cluster.nodes.find((name) => name !== primary) ?? '';
    const mark = await cluster.logMark(node, 'pgcm-supervise');
    // Make fencing fail. Otherwise the other nodes could power off this node before it logs anything.
    await cluster.playground.fencing('fail');
    await cluster.playground.cut(node);
    await eventually(says(node, /has no quorum/, mark), {
      limit: 30_000,
      every: 100,
      what: `${node} has logged that it has no quorum`,
    });
    await stays(async () => (await cluster.key()) === cluster.addressOf(primary), 1_000);
    assert.equal(await cluster.key(), cluster.addressOf(primary));
    await cluster.playground.fencing('ok');
    await cluster.playground.heal(node);
  });
});
