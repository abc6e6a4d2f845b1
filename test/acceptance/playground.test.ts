import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { Playground } from '../../playground/client.js';
import { asPostgres, look, missingInCluster } from '../../playground/cluster.js';
import { Command, until } from './playground-command.js';

// These tests start a real cluster with the playground's `up` command. Then they power off hosts, and cut hosts off
// from the network. They also check that no node is promoted before the old primary is fenced.

const name = 'cluster-test';
const clusterDeadlineMs = 120_000;
let playground: Playground;

before(async () => {
  const command = new Command(['--name', name, 'up', '--nodes', '3', '--apps', '1']);
  assert.equal(await command.status(), 0, command.output);
  assert.match(command.output, /waiting for/);
  playground = Playground.attach(name);
});

after(async () => {
  const command = new Command(['--name', name, 'down']);
  assert.equal(await command.status(), 0, command.output);
});

async function nodes(): Promise<string[]> {
  return (await playground.hosts('postgres')).map((host) => host.name);
}

async function query(node: string, sql: string): Promise<string> {
  const { stdout, stderr, status } = await playground.exec(node, asPostgres('psql', '-XAtc', sql));
  assert.equal(status, 0, `this query failed on ${node}: ${sql}\n${stderr}`);
  return stdout.trim();
}

/** The nodes that accept writes. This function asks PostgreSQL itself, and not the cluster manager. */
async function takingWrites(): Promise<string[]> {
  const found = await Promise.all(
    (await playground.hosts('postgres')).map(async (host) => {
      if (host.power !== 'on') return [];
      const argv = asPostgres('psql', '-XAtc', 'select pg_is_in_recovery()');
      const { stdout } = await playground.exec(host.name, argv);
      return stdout.trim() === 'f' ? [host.name] : [];
    }),
  );
  return found.flat();
}

async function reaches(from: string, to: string): Promise<boolean> {
  const { status } = await playground.exec(from, ['ping', '-n', '-c', '1', '-W', '1', to]);
  return status === 0;
}

test('`up` has started a cluster with one primary and a synchronous standby', async () => {
  const view = await look(playground, 'pg01');
  assert.equal(view.quorum, true);
  assert.deepEqual([...view.online].sort(), ['pg01', 'pg02', 'pg03']);
  assert.deepEqual(await takingWrites(), [view.primary]);
  const states = await query(
    view.primary ?? '',
    "select string_agg(sync_state, ',' order by sync_state) from pg_stat_replication where state = 'streaming'",
  );
  assert.match(states, /^(async|potential),sync$/);
  const status = new Command(['--name', name, 'status']);
  assert.equal(await status.status(), 0);
  assert.match(status.output, new RegExp(`${view.primary ?? ''} .* primary`));
});

test('fencing is on, and Pacemaker does not ignore a lost quorum', async () => {
  const property = async (key: string): Promise<string> =>
    (
      await playground.exec('pg01', [
        'crm_attribute',
        '--type',
        'crm_config',
        '--name',
        key,
        '--query',
        '--quiet',
      ])
    ).stdout.trim();
  assert.match(await property('stonith-enabled'), /^(true|)$/);
  assert.notEqual(await property('no-quorum-policy'), 'ignore');
});

test('a host cannot be reached while its network link is cut', async () => {
  await until('client01 reaches app01', 20_000, () => reaches('client01', 'app01'));
  await playground.cut('app01');
  assert.equal(await reaches('client01', 'app01'), false);
  await playground.heal('app01');
  await until('client01 reaches app01 again', 20_000, () => reaches('client01', 'app01'));
});

test('after a power cycle, a standby still has its files and rejoins the cluster', async () => {
  const { primary } = await look(playground, 'pg01');
  const standby = (await nodes()).find((node) => node !== primary) ?? '';
  await playground.exec(standby, ['touch', '/root/was-here']);
  await playground.kill(standby);
  assert.equal((await playground.hosts()).find((host) => host.name === standby)?.power, 'off');
  assert.equal(await reaches('client01', standby), false);
  await untilFenced(standby);
  await playground.start(standby);
  assert.equal((await playground.exec(standby, ['test', '-e', '/root/was-here'])).status, 0);
  await untilClusterWorks();
});

test('a node that was cut off is fenced, and stays off until it is started', async () => {
  const { primary } = await look(playground, 'pg01');
  const standby = (await nodes()).findLast((node) => node !== primary) ?? '';
  await playground.cut(standby);
  await untilFenced(standby);
  const host = (await playground.hosts()).find((found) => found.name === standby);
  assert.deepEqual([host?.power, host?.reason], ['off', 'fenced']);
  await playground.heal(standby);
  await playground.start(standby);
  await untilClusterWorks();
});

test('if the primary loses its power, another node is promoted only after the fencing has succeeded', async () => {
  const { primary: lost = '' } = await look(playground, 'pg01');
  await playground.fencing('fail');
  await playground.kill(lost);
  // Pacemaker must fence the old primary before it promotes another node. The playground now makes fencing fail, so
  // Pacemaker must not promote any node. Keep checking this until fencing has failed twice.
  await until('the playground has refused two attempts to fence a node', clusterDeadlineMs, async () => {
    assert.deepEqual(await takingWrites(), []);
    return (await playground.status()).fencingRefused >= 2;
  });
  assert.deepEqual(await takingWrites(), []);
  await playground.fencing('ok');
  await until(
    'another node accepts writes',
    clusterDeadlineMs,
    async () => (await takingWrites()).length > 0,
  );
  const taking = await takingWrites();
  assert.equal(taking.length, 1);
  assert.notEqual(taking[0], lost);
});

async function untilClusterWorks(): Promise<void> {
  let missing: string | undefined;
  await until('the whole cluster is up', clusterDeadlineMs, async () => {
    missing = await missingInCluster(playground);
    return missing === undefined;
  }).catch(() =>
    assert.fail(
      `the cluster did not come up fully; the test was still waiting for ${missing ?? 'an unknown part'}`,
    ),
  );
}

/**
 * Waits until the node has been fenced. Call this before you start the node. Otherwise the pending fencing would power
 * the node off again.
 */
async function untilFenced(node: string): Promise<void> {
  await until(`${node} is fenced`, clusterDeadlineMs, async () => {
    return (await playground.hosts()).some((host) => host.name === node && host.fenced);
  });
}
