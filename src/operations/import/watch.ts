import type { ImportState } from '../../domain/operations/import.js';
import { roundedSize } from '../../util/text/sizes.js';
import type { ImportServer } from './servers.js';
import { OWN, type ImportServers, some } from './servers.js';
import { flowsOf, namesIn } from './task.js';
import { hasRecords, differingTables, doubtfulTables } from './records.js';

/** SQL does not show how much room the source has. This is PostgreSQL's default for max_wal_size. */
const MUCH_WAL = 1_024 ** 3;

export interface ImportSlot {
  readonly name: string;
  readonly isActive: boolean;
  readonly isLost: boolean;
  /** The WAL that it keeps, and how much more it may keep. */
  readonly kept: number;
  readonly room: number | null;
}

/** Each table that is being copied has a slot of its own. */
const SLOTS = `SELECT slot_name AS name, active AS "isActive", wal_status = 'lost' AS "isLost", safe_wal_size::float8 AS room,
  coalesce(pg_current_wal_lsn() - (SELECT min(restart_lsn) FROM pg_replication_slots
    WHERE slot_name = s.slot_name OR database = s.database AND slot_name ~ '^pg_[0-9]+_sync_'), 0)::float8 AS kept FROM pg_replication_slots s`;

/** What `pgcm status` should say about the replication, or ''. */
export async function troubleOf(servers: ImportServers, state: ImportState): Promise<string> {
  const [server, [first = '']] = [servers[state.side], namesIn(state)];
  // A switch with --one-way publishes nothing.
  if (state.side === 'cluster' && !(await server.has(first, `pg_publication WHERE pubname = '${OWN}'`)))
    return '';
  const slots = await server.rows<ImportSlot>(first, SLOTS);
  const problems = flowsOf(servers, state).flatMap(({ database, slot }) => {
    const text = slotTrouble(
      slots.find(({ name }) => name === slot),
      state,
    );
    return text === '' ? [] : `the import of ${database} ${text}`;
  });
  if (state.side === 'source' && state.stage === 'ready')
    for (const database of namesIn(state)) problems.push(...(await gapsIn(servers.cluster, database)));
  return problems.join('; ');
}

async function gapsIn(cluster: ImportServer, database: string): Promise<readonly string[]> {
  if (!(await hasRecords(cluster, database))) return [];
  const differing = await differingTables(cluster, database);
  if (differing.length > 0) return [`the copy of ${database} differs from the source in ${some(differing)}`];
  const isInDoubt = (await doubtfulTables(cluster, database)).length > 0;
  return isInDoubt
    ? [`the copy of ${database} may lack changes from just before the cluster's primary has moved`]
    : [];
}

export function slotTrouble(
  slot: ImportSlot | undefined,
  { stage, side, isSettled }: Pick<ImportState, 'stage' | 'side' | 'isSettled'>,
): string {
  if (slot === undefined && stage === 'copying') return '';
  if (slot === undefined || slot.isLost)
    return `has lost its slot on the ${side}, so ${side === 'source' ? 'it needs another pgcm import copy' : 'there is no way back'}`;
  // Rounded down to a power of two, so that the text seldom changes.
  if (slot.kept >= Math.min(MUCH_WAL, slot.room ?? Infinity))
    return `keeps over ${roundedSize(2 ** Math.floor(Math.log2(slot.kept)))} of WAL on the disk of the ${side}`;
  const isCopyRunning = stage === 'copying' && !isSettled;
  return slot.isActive || isCopyRunning ? '' : `does not replicate, so WAL piles up on the ${side}`;
}
