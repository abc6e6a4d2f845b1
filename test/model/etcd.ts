import { recordKey } from './key.js';
import { bit } from './state.js';
import type { World } from './world.js';
import type { Backup, EntitlementRecord, Member, MemberId, State } from './state.js';

/**
 * In etcd, a compare-and-set succeeds only if the record has not changed since the process read it. etcd compares
 * revisions. The model uses a flag `fresh` for each process instead. This flag is cleared when another process writes
 * the record. A delayed write can take effect only until another write succeeds, because every write changes the
 * revision.
 */

/**
 * A process has written the record. So the delayed writes can no longer take effect.
 * @param by the member that knows of this write. Undefined: the answer was lost
 */
export function written(state: State, record: EntitlementRecord, by?: MemberId): State {
  const { backup } = state;
  const newer = (backup?.newer ?? 0) | (by === undefined ? 0 : bit(by));
  const members = state.members.map(nobodyIsFresh);
  return { ...state, record, late: [], members, distrust: 0, backup: backup && { ...backup, newer } };
}

/** etcd is restored from a backup. This resets its revisions, so every pending compare-and-set fails. */
export function restored(state: State, { record, newer }: Backup): State {
  const members = state.members.map(nobodyIsFresh);
  return { ...state, record, late: [], members, distrust: newer, backup: undefined };
}

function nobodyIsFresh(member: Member): Member {
  const { manager, frozen, agent } = member;
  if (!manager.fresh && frozen?.fresh !== true && !agent.fresh) return member;
  return {
    ...member,
    manager: { ...manager, fresh: false },
    frozen: frozen && { ...frozen, fresh: false },
    agent: { ...agent, fresh: false },
  };
}

/**
 * Whether another member has seen a newer record than the one in etcd. Only the native cluster manager asks the other
 * members about this. A member answers even if its PostgreSQL is down.
 */
export function asksInVain({ rules, native }: World, { distrust }: State, id: MemberId): boolean {
  return native !== undefined && rules['17-ask'] && (distrust & ~bit(id)) !== 0;
}

/** A write was sent, but no answer came. The write has not taken effect yet, and may take effect later or never. */
export function sentInDoubt(state: State, record: EntitlementRecord): State {
  const late = new Map([...state.late, record].map((each) => [recordKey(each), each]));
  return {
    ...state,
    late: [...late.entries()].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, each]) => each),
  };
}
