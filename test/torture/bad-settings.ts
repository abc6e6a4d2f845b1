import type { PlannedMistake } from './mistake-schedule.js';
import { editConfig, onEach, reloadSql, trySql, type Mistake } from './mistake-tools.js';
import { pick } from './random.js';
import type { Site } from './site.js';

/** Mistakes in PostgreSQL's settings. Each function returns undefined if it could not reach a suitable member. */

const typos = ['work_memm = 8MB', "log_timezone = 'UTC", "maintenance_work_mem = '64 megs'", 'jit = = off'];

/**
 * The settings that must not be lower on a hot standby than on its primary. Even the lowest values are enough for the
 * clients and for replication.
 */
export const limits = [
  { name: 'max_connections', lowest: 120, usual: 200, highest: 300 },
  { name: 'max_worker_processes', lowest: 4, usual: 8, highest: 16 },
  { name: 'max_wal_senders', lowest: 8, usual: 10, highest: 20 },
  { name: 'max_prepared_transactions', lowest: 0, usual: 10, highest: 20 },
  { name: 'max_locks_per_transaction', lowest: 32, usual: 64, highest: 128 },
] as const;

export const restorePoint = 'before_deploy';
const targets = [
  `recovery_target_name = '${restorePoint}'`,
  `recovery_target_name = '${restorePoint}'`,
  "recovery_target_time = '2020-01-01 00:00:00+00'",
  "recovery_target_lsn = '0/1000000'",
  "recovery_target = 'immediate'",
];

const settingsOfPgcm = ['primary_conninfo', 'primary_slot_name', 'synchronous_standby_names'];

/** All running nodes with the probability `share`, and otherwise one of them. */
async function oneOrAll(
  site: Site,
  [how = 0, which = 0]: readonly number[],
  share: number,
): Promise<readonly string[]> {
  if (how < share) return site.nodes();
  const node = await site.node(which);
  return node === undefined ? [] : [node];
}

function madeOn(nodes: readonly string[], what: string): Mistake | undefined {
  return nodes.length === 0 ? undefined : { description: `${what} on ${nodes.join(', ')}` };
}

/** The administrator corrects this mistake, because PostgreSQL cannot start with it. */
export async function typo(site: Site, { draws }: PlannedMistake): Promise<Mistake | undefined> {
  const [, , which = 0, reload = 0] = draws;
  const line = pick(which, typos) ?? '';
  const nodes = await oneOrAll(site, draws, 0.25);
  if (nodes.length === 0) return undefined;
  // An edit that timed out may still have happened. So all these nodes get the correction.
  const edited = await onEach(nodes, (node) => editConfig(site, node, 'typo', [line]));
  const reloads = reload < 0.5;
  let left = nodes;
  return {
    description: `postgresql.conf has the line "${line}" on ${edited.join(', ') || `perhaps ${nodes.join(', ')}`}`,
    end: async () => {
      const corrected = await onEach(left, (node) => editConfig(site, node, 'typo', [], reloads));
      left = left.filter((node) => !corrected.includes(node));
      if (left.length > 0) return undefined;
      return `the typo was corrected on ${nodes.join(', ')}, ${reloads ? 'with' : 'without'} a reload`;
    },
  };
}

/** The new value takes effect whenever a fault restarts the member. */
export async function changeLimit(site: Site, { kind, draws }: PlannedMistake): Promise<Mistake | undefined> {
  const [, , which = 0, size = 0, way = 0] = draws;
  const { name, lowest, usual, highest } = pick(which, limits) ?? limits[0];
  const value =
    kind === 'raised limit'
      ? highest - Math.floor(size * (highest - usual))
      : lowest + Math.floor(size * (usual - lowest));
  const line = `${name} = ${value}`;
  const nodes = await oneOrAll(site, draws, 0.5);
  if (way < 0.5)
    return madeOn(
      await onEach(nodes, (node) => editConfig(site, node, name, [line])),
      `${line} in postgresql.conf`,
    );
  const sql = `ALTER SYSTEM SET ${line}`;
  return madeOn(
    await onEach(nodes, async (node) => (await trySql(site, node, sql, reloadSql)) !== undefined),
    sql,
  );
}

/** Leaves the settings of a point-in-time recovery behind. They replace earlier ones: PostgreSQL allows only one target. */
export async function leaveRecoveryTarget(
  site: Site,
  { draws }: PlannedMistake,
): Promise<Mistake | undefined> {
  const [, , target = 0, action = 0, timeline = 0] = draws;
  const lines = [
    pick(target, targets) ?? '',
    `recovery_target_action = ${pick(action, ['pause', 'promote', 'shutdown']) ?? ''}`,
    ...(timeline < 0.5 ? ['recovery_target_timeline = current'] : []),
  ];
  const nodes = await oneOrAll(site, draws, 0.7);
  const edited = await onEach(nodes, (node) => editConfig(site, node, 'recovery target', lines));
  return madeOn(edited, `${lines.join(', ')} in postgresql.conf`);
}

export async function standbyFeedback(site: Site): Promise<Mistake | undefined> {
  const line = 'hot_standby_feedback = on';
  const edited = await onEach(await site.nodes(), (node) => editConfig(site, node, 'feedback', [line]));
  return madeOn(edited, `${line} in postgresql.conf`);
}

/**
 * Removes one or all of pgcm's settings from a standby.
 * @param ownSettings the statements with which the administrator puts the member's own settings back
 */
export async function resetOnStandby(
  site: Site,
  { kind, draws: [which = 0, setting = 0] }: PlannedMistake,
  ownSettings: (node: string) => readonly string[],
): Promise<Mistake | undefined> {
  const node = await site.standby(which);
  if (node === undefined) return undefined;
  const sql = `ALTER SYSTEM RESET ${kind === 'reset all' ? 'ALL' : (pick(setting, settingsOfPgcm) ?? '')}`;
  const onlyOnStandby = 'DO $$ BEGIN ASSERT pg_is_in_recovery(); END $$';
  const again = kind === 'reset all' ? ownSettings(node) : [];
  const output = await trySql(site, node, onlyOnStandby, sql, ...again, reloadSql);
  return output === undefined ? undefined : madeOn([node], sql);
}
