import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { CLOSED_GATE, COPYING, GATE } from '../../../domain/replication/failover-slots.js';
import { ifExists } from '../../../util/files/if-exists.js';

/** What a standby needs in postgresql.auto.conf to copy failover slots. `written` is always the content of that file. */

type Written = Readonly<Record<string, string>>;

/** PostgreSQL reads this as `on`. The spelling tells pgcm's value from an administrator's ALTER SYSTEM. */
export const OWN_ON = 'oN';

export const SWITCHES: readonly string[] = ['hot_standby_feedback', 'sync_replication_slots'];

export const isCopying = (written: Written): boolean => written[COPYING] === 'on';

/** The gate comes first: a standby that has a copy must serve no consumer until its promotion is confirmed. */
export function copySettings(written: Written): Written {
  return {
    [GATE]: CLOSED_GATE,
    ...Object.fromEntries(SWITCHES.map((name) => [name, written[name] === 'on' ? 'on' : OWN_ON])),
  };
}

/** The names of the settings that pgcm has written for failover slots, in the order in which to remove them. */
export function ownCopySettings(written: Written): readonly string[] {
  return [
    ...(isCopying(written) ? [COPYING] : []),
    ...SWITCHES.filter((name) => written[name] === OWN_ON),
    ...(isCopying(written) || written[GATE] === CLOSED_GATE ? [GATE] : []),
  ];
}

/** In a slot's state file, the oid of its database follows a header of 16 bytes and the name. It is 0 if physical. */
const DATABASE_OFFSET = 80;

/** Works while PostgreSQL is stopped. */
export async function hasLogicalSlots(data: string): Promise<boolean> {
  const folder = join(data, 'pg_replslot');
  for (const entry of (await ifExists(readdir(folder, { withFileTypes: true }))) ?? []) {
    const state = entry.isDirectory()
      ? await ifExists(readFile(join(folder, entry.name, 'state')))
      : undefined;
    if (state?.subarray(DATABASE_OFFSET, DATABASE_OFFSET + 4).some((byte) => byte !== 0) === true)
      return true;
  }
  return false;
}
