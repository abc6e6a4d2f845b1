import { machineClock } from '../../bench/common/clock.js';
import { trySql } from './mistake-tools.js';
import type { Site } from './site.js';
import { seconds } from './timeline.js';

const vacuumMs = 45_000;
const pollMs = 300;

/** Each member has another value, so the test also notices if a member gets the settings of the primary. */
const ownValue = (node: string): string => `${4_100 + Number(node.slice(-1))}kB`;

export function ownSettingSql(node: string): string {
  return `ALTER SYSTEM SET work_mem = '${ownValue(node)}'`;
}

export async function lostOwnSettings(site: Site): Promise<readonly string[]> {
  // Read the files: a typo may have prevented the reload.
  const query = "select setting from pg_file_settings where name = 'work_mem' order by seqno desc limit 1";
  const found = await Promise.all(
    (await site.nodes()).map(async (node) => {
      const value = await trySql(site, node, query);
      if (value === undefined) return [`the settings of ${node} could not be read`];
      if (value === ownValue(node)) return [];
      return [
        `${node} has lost its own setting (${ownSettingSql(node)}); work_mem is ${value || 'not set'} now`,
      ];
    }),
  );
  return found.flat();
}

/** With hot_standby_feedback, VACUUM keeps all rows that are newer than the xmin of any slot. So each xmin must advance. */
export async function heldBackVacuum(site: Site): Promise<readonly string[]> {
  const primary = await site.primary();
  const now = primary && (await trySql(site, primary, 'select pg_snapshot_xmax(pg_current_snapshot())::xid'));
  if (primary === undefined || now === undefined)
    return ['no primary answered when the test checked its slots'];
  const query = `select string_agg(slot_name || ' (xmin ' || xmin || ')', ', ') from pg_replication_slots
    where age(xmin) > age('${now}'::xid)`;
  const end = machineClock() + vacuumMs;
  for (;;) {
    const slots = await trySql(site, primary, query);
    if (slots === '') return [];
    if (slots === undefined) return [`the slots of ${primary} could not be read`];
    if (machineClock() > end)
      return [
        `for ${seconds(vacuumMs)}, these slots on ${primary} kept VACUUM from reaching transaction ${now}: ${slots}`,
      ];
    await site.wait(pollMs);
  }
}
