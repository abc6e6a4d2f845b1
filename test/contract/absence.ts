import assert from 'node:assert/strict';
import { eventually } from '../support/eventually.js';
import type { NativeMember } from './native-member.js';
import { fillSegment } from './wal-archive.js';

/** What the tests of absent and rebuilt members share. The cluster needs a table t. */

export async function limitWal(primary: NativeMember, size: string): Promise<void> {
  await primary.ask('ALTER SYSTEM SET wal_keep_size = 0');
  await primary.ask(`ALTER SYSTEM SET max_slot_wal_keep_size = '${size}'`);
  await primary.ask('SELECT pg_reload_conf()');
}

/** Writes until the primary has removed its present WAL file. @returns the name of that file */
export async function outrunSlots(primary: NativeMember): Promise<string> {
  await limitWal(primary, '48MB');
  const name = await fillSegment(primary);
  const isGone = async (): Promise<boolean> => {
    await fillSegment(primary);
    await primary.ask('CHECKPOINT');
    return (await primary.ask(`SELECT count(*)::int FROM pg_ls_waldir() WHERE name = '${name}'`)) === 0;
  };
  await eventually(isGone, { limit: 60_000, every: 300, what: `the primary has removed ${name}` });
  await limitWal(primary, '1GB');
  return name;
}

/** Waits until the member has a new row, which only streaming can bring. */
export async function follows(member: NativeMember, primary: NativeMember, limit = 60_000): Promise<void> {
  const count = 'SELECT count(*)::int FROM t';
  await primary.ask('INSERT INTO t VALUES (1)');
  const rows = Number(await primary.ask(count));
  const hasAll = async (): Promise<boolean> =>
    Number(await member.ask(count).catch(() => 0)) >= rows && member.streams();
  await eventually(hasAll, { limit, every: 300 }).catch(() => assert.fail(member.lastLines()));
}

export function copiesOf({ log }: NativeMember): number {
  return log.filter(({ msg = '' }) => /^the base backup .* is complete/.test(msg)).length;
}
