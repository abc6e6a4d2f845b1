import { closeSync, openSync, readFileSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { eventually } from '../support/eventually.js';
import type { NativeMember } from './native-member.js';

export const ROWS = 100;

export const rowsOn = (member: NativeMember, table: string): Promise<unknown> =>
  member.ask(`SELECT count(*)::int FROM ${table}`).catch(() => 'down');

/** Commits ROWS rows to a new table, and spoils an early sector of their WAL on `victim`. That shows at its next start. */
export async function commitOnBadSector(
  primary: NativeMember,
  victim: NativeMember,
  table: string,
): Promise<void> {
  await primary.ask(`CREATE TABLE ${table} (id int)`);
  await primary.ask('CHECKPOINT');
  const sector = await nextSector(primary);
  await primary.ask(
    `DO $$ BEGIN FOR id IN 1..${ROWS} LOOP INSERT INTO ${table} VALUES (id); COMMIT; END LOOP; END $$`,
  );
  await eventually(async () => (await rowsOn(victim, table)) === ROWS, { limit: 30_000 });
  spoil(victim.data, sector);
}

/** pgcm forces a checkpoint shortly after a promotion. If that came after the commits, no replay would read their WAL. */
export async function untilFirstCheckpoint({ folder }: NativeMember): Promise<void> {
  const sincePromotion = (): string =>
    readFileSync(join(folder, 'postgresql.log'), 'utf8').split('selected new timeline ID').at(-1) ?? '';
  await eventually(() => /checkpoint starting:.* immediate .*wait/.test(sincePromotion()), { limit: 30_000 });
}

export interface Sector {
  readonly file_name: string;
  readonly file_offset: number;
}

/** A sector that the primary is about to write. */
export async function nextSector(primary: Pick<NativeMember, 'ask'>): Promise<Sector> {
  return (await primary.ask('SELECT to_json(pg_walfile_name_offset(pg_current_wal_lsn() + 2048))')) as Sector;
}

export function spoil(data: string, { file_name: name, file_offset: offset }: Sector): void {
  const file = openSync(join(data, 'pg_wal', name), 'r+');
  writeSync(file, Buffer.alloc(512, 0x55), 0, 512, offset - (offset % 512));
  closeSync(file);
}
