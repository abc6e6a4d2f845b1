import type { Scene } from './scene.js';
import type { Role } from './table.js';

/** What has become of the members whose hosts run. */
export interface Standing {
  readonly primary: Role;
  readonly standbys: readonly Role[];
  /** They keep commits, and wait for a human. */
  readonly keepers: readonly Role[];
  /** Whether nothing is left for pgcm to do: each member has its place, and a standby is entitled if there is one. */
  readonly isSettled: boolean;
}

const CAUGHT_UP = `SELECT ARRAY(SELECT application_name FROM pg_stat_replication
  WHERE state = 'streaming' AND pg_current_wal_flush_lsn() - replay_lsn < 1e5) WHERE NOT pg_is_in_recovery()`;

/** Undefined while there is no primary. */
export async function standingOf(scene: Scene, present: readonly Role[]): Promise<Standing | undefined> {
  const name = (role: Role): string => scene.member(role).name;
  const record = await scene.cluster.record();
  const primary = present.find((role) => name(role) === record?.primary);
  if (record === undefined || record.claim !== undefined || primary === undefined) return undefined;
  const streaming = await scene
    .member(primary)
    .ask(CAUGHT_UP)
    .catch(() => undefined);
  if (!Array.isArray(streaming)) return undefined;
  const standbys: Role[] = [];
  const keepers: Role[] = [];
  for (const role of present.filter((one) => one !== primary)) {
    const member = scene.member(role);
    if ((await member.role()) !== 'standby') continue;
    if ((await scene.cluster.report(member))?.keptCommits !== undefined) keepers.push(role);
    else if (streaming.includes(member.name)) standbys.push(role);
  }
  const isProtected = standbys.length === 0 || standbys.some((role) => record.entitled.has(name(role)));
  return {
    primary,
    standbys,
    keepers,
    isSettled: isProtected && 1 + standbys.length + keepers.length === present.length,
  };
}
