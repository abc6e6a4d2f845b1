import { z } from 'zod';
import { slotOf } from '../../../domain/replication/entitlement.js';
import type { Upstream } from '../../../domain/server.js';
import type { Connection } from '../client/connection.js';
import { makeFolder, replaceDurably } from '../files.js';
import type { ServerOptions } from '../options.js';
import { askMember } from '../wal/primary-wal.js';
import { keepCopies } from './slot-copies.js';
import { limitSlots } from './slot-limit.js';
import { XminRelease } from './slot-xmin.js';
import { statePath } from '../../../util/files/state-paths.js';
import { withKeptLogin, type RoundLogin } from '../client/round-login.js';
import { readState } from '../../../util/files/state-reader.js';

/**
 * Makes sure that this member has a replication slot for every other member. If this member is the primary, the
 * standbys stream from these slots. On a standby, the slots retain the WAL that the other members would need after a
 * failover to this standby. If a member stays down, max_slot_wal_keep_size limits how much WAL its slot retains.
 * @param primary - The current primary. Undefined if this member is the primary itself.
 * @param xmins - Pass the same object in each call, because it measures for how long a slot has been unused.
 * @param last - Another check of the same round, which so needs no login of its own.
 */
export async function keepSlots(
  options: ServerOptions,
  members: readonly string[],
  primary: Upstream | undefined,
  signal: AbortSignal,
  xmins: XminRelease = new XminRelease(options.local),
  last?: (connection: Connection) => Promise<void>,
): Promise<void> {
  const slots = members.filter((name) => name !== options.member).map(slotOf);
  const errors: unknown[] = [];
  await withKeptLogin(options.local, async (login) => {
    const steps = [
      () => createAndDrop(options, login, slots, signal),
      () => limitSlots(options, login, signal),
      () => xmins.update(login, slots, signal),
      () => primary && followPrimary(options, login, slots, primary, signal),
      () => primary && keepCopies(options, primary, signal),
      () => last && login.step(signal, last),
    ];
    // Each step protects the disk or the tables by itself, so a step that fails must not prevent the others.
    for (const step of steps) {
      if (errors.length === 0 || !signal.aborted) await step()?.catch((error: unknown) => errors.push(error));
    }
    if (primary !== undefined) login.close();
  });
  if (errors.length > 0) throw errors[0];
}

async function createAndDrop(
  options: ServerOptions,
  login: RoundLogin,
  slots: readonly string[],
  signal: AbortSignal,
): Promise<void> {
  const former = (await ownSlots(options)).filter((name) => !slots.includes(name));
  await rememberSlots(options, [...slots, ...former]);
  const left = await login.step(signal, async (connection) => {
    await createMissing(connection, slots);
    return drop(connection, former);
  });
  await rememberSlots(options, [...slots, ...left]);
}

async function followPrimary(
  options: ServerOptions,
  login: RoundLogin,
  slots: readonly string[],
  primary: Upstream,
  signal: AbortSignal,
): Promise<void> {
  // No slot advances beyond the replay. So an idle cluster spares the primary this login.
  const behind = await login.step(signal, (connection) =>
    connection.query(
      `SELECT FROM pg_replication_slots
       WHERE slot_name = ANY ($1::text[]) AND slot_name <> $2 AND restart_lsn < pg_last_wal_replay_lsn()`,
      [slots, slotOf(primary.name)],
    ),
  );
  const positions = behind.length === 0 ? {} : await slotsOf(options, primary, signal);
  await login.step(signal, (connection) => advance(connection, slots, slotOf(primary.name), positions));
}

/** Calls a function for each row. Looks first, so that PostgreSQL's log shows a call only if there is a row. */
async function callForEach(
  connection: Connection,
  call: string,
  rows: string,
  values: readonly unknown[],
): Promise<void> {
  if ((await connection.query(`SELECT ${rows}`, values)).length > 0)
    await connection.query(`SELECT ${call} ${rows}`, values);
}

async function dropInactive(connection: Connection, slots: readonly string[], only: string): Promise<void> {
  const from = `FROM pg_replication_slots WHERE slot_name = ANY ($1::text[]) AND ${only} AND NOT active`;
  await callForEach(connection, 'pg_drop_replication_slot(slot_name)', from, [slots]);
}

async function createMissing(connection: Connection, slots: readonly string[]): Promise<void> {
  // Drop and recreate invalidated slots: their WAL is gone, so they cannot be used or advanced.
  await dropInactive(connection, slots, `wal_status = 'lost'`);
  await callForEach(
    connection,
    'pg_create_physical_replication_slot(name, true)',
    `FROM unnest($1::text[]) AS wanted (name)
     WHERE NOT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = name)`,
    [slots],
  );
}

/**
 * Drops the slots of former members. Leaves other programs' slots alone.
 * @returns the slots that could not be dropped, because they are still in use
 */
async function drop(connection: Connection, former: readonly string[]): Promise<readonly string[]> {
  await dropInactive(connection, former, `slot_type = 'physical'`);
  const left = await connection.query(
    'SELECT slot_name::text AS name FROM pg_replication_slots WHERE slot_name = ANY ($1::text[])',
    [former],
  );
  return left.map((row) => String(row['name']));
}

/** Moves each slot of this standby forward, to the position of the slot with the same name on the primary. */
async function advance(
  connection: Connection,
  slots: readonly string[],
  slotOfPrimary: string,
  positions: Readonly<Record<string, string>>,
): Promise<void> {
  // `slotOfPrimary` is the slot that this standby keeps for the primary. The primary has no slot for itself, so there
  // is no position to copy. If this standby is promoted, the old primary may have to run pg_rewind, and then needs all
  // WAL since the last checkpoint that both servers share. To keep that WAL, advance this slot only to the last
  // checkpoint.
  await callForEach(
    connection,
    'pg_replication_slot_advance(slot_name, redo_lsn)',
    `FROM pg_replication_slots, pg_control_checkpoint()
     WHERE slot_name = $1 AND NOT active AND restart_lsn < redo_lsn`,
    [slotOfPrimary],
  );
  const known = Object.entries(positions).filter(([name]) => slots.includes(name));
  await callForEach(
    connection,
    'pg_replication_slot_advance(slot_name, target)',
    `FROM unnest($1::text[], $2::pg_lsn[]) AS v (name, lsn)
     JOIN pg_replication_slots ON slot_name = name
     CROSS JOIN LATERAL (SELECT least(lsn, pg_last_wal_replay_lsn())) AS t (target)
     WHERE NOT active AND restart_lsn < target`,
    [known.map(([name]) => name), known.map(([, lsn]) => lsn)],
  );
}

/** For each slot of the primary, the position of the oldest WAL that the slot keeps. */
async function slotsOf(
  options: ServerOptions,
  primary: Upstream,
  signal: AbortSignal,
): Promise<Readonly<Record<string, string>>> {
  const shape = z.object({ slots: z.record(z.string(), z.string()).nullable() });
  const { slots } = await askMember(options, primary, shape, signal, {
    slots: `(SELECT json_object_agg(slot_name, restart_lsn) FROM pg_replication_slots
             WHERE slot_type = 'physical' AND restart_lsn IS NOT NULL)`,
  });
  return slots ?? {};
}

/** Parses the state file `slots`. A name that is cut off could be that of somebody else's slot. */
export function slotNames(text: string): readonly string[] {
  const lines = z.string().regex(/^(\w*\n)*$/);
  return lines.parse(text).match(/\w+/g) ?? [];
}

/** The slots that pgcm has created on this member. */
export async function ownSlots({ stateDirectory }: ServerOptions): Promise<readonly string[]> {
  return (await readState(statePath(stateDirectory, 'slots'), 'slots', slotNames).catch(() => [])) ?? [];
}

async function rememberSlots(options: ServerOptions, slots: readonly string[]): Promise<void> {
  const known = await ownSlots(options);
  if (known.length === slots.length && slots.every((name) => known.includes(name))) return;
  await makeFolder(options.stateDirectory);
  await replaceDurably(statePath(options.stateDirectory, 'slots'), `${slots.join('\n')}\n`);
}
