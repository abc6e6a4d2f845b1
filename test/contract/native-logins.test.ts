import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import type { Client } from 'pg';
import { sendSignal } from '../../src/adapters/postgres/process/processes.js';
import { eventually } from '../support/eventually.js';
import { NativeCluster } from './native-cluster.js';
import type { NativeMember } from './native-member.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

const HANG_TIMEOUT = 3_000;
const limit = 60_000;

describe('a native cluster in which nobody can log in to a member', () => {
  let cluster: NativeCluster;
  before(async () => {
    cluster = await NativeCluster.prepare();
    const members = [cluster.add(), cluster.add()];
    for (const member of members) member.configure(`hang-timeout = "${HANG_TIMEOUT}ms"`);
    assert.equal((await cluster.member('pg01').pgcm('create')).status, 0);
    for (const member of members) member.start();
    await cluster.isComplete();
  });
  after(() => cluster.remove());

  async function roles(): Promise<readonly [NativeMember, NativeMember]> {
    await cluster.isComplete();
    const primary = await cluster.primary();
    return [primary, cluster.others(primary)[0] ?? assert.fail()];
  }

  async function isRestarted(member: NativeMember, postmaster: number): Promise<void> {
    await eventually(() => ![0, postmaster].includes(member.postmaster), { limit, what: 'a new postmaster' });
    await cluster.isComplete();
  }

  /** Takes every connection slot, including those of the superuser. */
  async function fill(member: NativeMember, clients: Client[]): Promise<void> {
    for (;;) {
      const client = member.client();
      try {
        await client.connect();
        clients.push(client);
      } catch (error) {
        assert.match(String(error), /too many clients/);
        return;
      }
    }
  }

  it('a primary on which logins wait for a lock is replaced', async () => {
    const [old, next] = await roles();
    // The lock reaches the standby too. So its promotion depends on the connections that pgcm opens in advance.
    const unused = `SELECT count(*)::int FROM pg_stat_activity WHERE application_name = 'pgcm' AND query = ''`;
    await eventually(async () => Number(await next.ask(unused)) >= 2, { limit });
    const client = old.client();
    await client.connect();
    await client.query('BEGIN; LOCK pg_db_role_setting');
    await eventually(async () => (await cluster.record())?.primary === next.name, { limit }).catch(() =>
      assert.fail(cluster.story()),
    );
    await cluster.isComplete();
  });

  it('a primary with a frozen postmaster is replaced, and comes back as a standby', async () => {
    const [old, next] = await roles();
    const { postmaster } = old;
    sendSignal(postmaster, 'SIGSTOP');
    assert.equal(await cluster.primary(old), next);
    await isRestarted(old, postmaster);
    assert.equal(await old.role(), 'standby');
  });

  it('the same happens if pgcm starts while the postmaster is frozen', async () => {
    const [old, next] = await roles();
    const { postmaster } = old;
    await old.stop();
    sendSignal(postmaster, 'SIGSTOP');
    old.start();
    assert.equal(await cluster.primary(old), next);
    await isRestarted(old, postmaster);
    assert.equal(await old.role(), 'standby');
  });

  it('a standby with a frozen postmaster is restarted', async () => {
    const [primary, standby] = await roles();
    const { postmaster } = standby;
    sendSignal(postmaster, 'SIGSTOP');
    await isRestarted(standby, postmaster);
    assert.equal(await cluster.primary(), primary);
  });

  it('members without a free connection slot keep their roles, even if pgcm restarts', async () => {
    const members = await roles();
    const state = async (): Promise<unknown> => ({
      highest: (await cluster.record())?.highest,
      postmasters: members.map(({ postmaster }) => postmaster),
      states: await Promise.all(members.map(async (member) => (await cluster.report(member))?.state)),
    });
    const healthy = await state();
    const clients: Client[] = [];
    try {
      for (const member of members) {
        await member.stop();
        const sql = `SELECT count(*)::int FROM pg_stat_activity WHERE application_name = 'pgcm'`;
        await eventually(async () => (await member.ask(sql)) === 0);
        // The backend of the last query needs a moment to give its slot back.
        await setTimeout(500);
        await fill(member, clients);
        member.start();
      }
      await setTimeout(4 * HANG_TIMEOUT);
      assert.deepEqual(await state(), healthy);
      await eventually(async () => (await cluster.report(members[1]))?.doing === 'this member is a standby');
    } finally {
      await Promise.all(clients.map((client) => client.end()));
    }
  });
});
