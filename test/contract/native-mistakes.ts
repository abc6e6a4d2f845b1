import assert from 'node:assert/strict';
import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Client } from 'pg';
import { eventually } from '../support/eventually.js';
import type { NativeCluster } from './native-cluster.js';
import type { NativeMember } from './native-member.js';

/** Appends a line to postgresql.conf, and reloads. */
export async function edit(member: NativeMember, line: string): Promise<void> {
  appendFileSync(join(member.data, 'postgresql.conf'), `${line}\n`);
  await member.ask('SELECT pg_reload_conf()');
}

/** Waits until `check` returns true. A failed query counts as false, because PostgreSQL may be restarting. */
export async function until(cluster: NativeCluster, what: string, check: () => Promise<boolean>) {
  await eventually(() => check().catch(() => false), { limit: 60_000, every: 50, what }).catch(
    (error: unknown) => {
      throw new Error(`${String(error)}\n${cluster.story()}`);
    },
  );
}

/** Waits until the cluster is healthy, and returns the primary, the promotable standby and the remaining standby. */
export async function roles(cluster: NativeCluster) {
  await cluster.isComplete();
  const primary = await cluster.primary();
  const record = await cluster.record();
  const others = cluster.others(primary);
  const standby = others.find(({ name }) => record?.entitled.has(name)) ?? assert.fail();
  return { primary, standby, third: others.find((one) => one !== standby) ?? standby };
}

/** Cuts the power of all members at once, so that none of them sees another one fail. */
export async function powerCut(cluster: NativeCluster): Promise<void> {
  await Promise.all(cluster.members.map((member) => member.stop('SIGKILL')));
  await Promise.all(cluster.members.map((member) => member.crash()));
}

/**
 * Opens a transaction with more than 64 subtransactions, and makes a checkpoint on every member. A standby that starts
 * from this checkpoint accepts no connections until it learns that the transaction has ended.
 */
export async function manySavepoints(cluster: NativeCluster, primary: NativeMember): Promise<Client> {
  await primary.ask('CREATE TABLE IF NOT EXISTS saved (n int)');
  const client = primary.client();
  await client.connect();
  await client.query(`BEGIN; ${'SAVEPOINT s; INSERT INTO saved VALUES (1);'.repeat(100)}`);
  await primary.ask('CHECKPOINT');
  const position = String(await primary.ask('SELECT pg_current_wal_flush_lsn()'));
  for (const standby of cluster.others(primary)) {
    const replayed = `SELECT pg_last_wal_replay_lsn() >= '${position}'`;
    await until(cluster, 'the checkpoint is replayed', async () => (await standby.ask(replayed)) === true);
    await standby.ask('CHECKPOINT');
  }
  return client;
}
