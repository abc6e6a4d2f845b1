import { recordKey } from './key.js';
import { bit } from './state.js';
import type { World } from './world.js';
import type { Backup, EntitlementRecord, Member, MemberId, State } from './state.js';

/**
 * Simulates the entitlement record: the etcd key that says who is the primary and who may be promoted. Every write is a
 * compare-and-set, which succeeds only if the record has not changed since the writer read it. Real etcd compares
 * revisions. The model instead gives each process a flag `fresh`, which is true while the process has an up-to-date
 * copy of the record.
 *
 * A write that got no answer may still take effect later, unless another write succeeds first.
 */

/**
 * Returns the state after a successful write. Any other writes still in flight can no longer succeed.
 * @param by - The member that wrote the record. Omit this argument if etcd's answer never reached that member.
 */
export function written(state: State, record: EntitlementRecord, by?: MemberId): State {
  const { backup } = state;
  const newer = (backup?.newer ?? 0) | (by === undefined ? 0 : bit(by));
  const members = state.members.map(nobodyIsFresh);
  return { ...state, record, late: [], members, distrust: 0, backup: backup && { ...backup, newer } };
}

/**
 * Returns the state after etcd was restored from a backup. A restore resets etcd's revisions, so every pending
 * compare-and-set fails.
 */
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
 * In a native cluster, member `id` checks with the other members before it changes the record. Each member answers,
 * even if its PostgreSQL is down. Returns true if another member has seen a newer record than the one in etcd. In that
 * case, etcd was restored from a backup, and member `id` must not change the record.
 */
export function asksInVain({ rules, native }: World, { distrust }: State, id: MemberId): boolean {
  return native !== undefined && rules['17-ask'] && (distrust & ~bit(id)) !== 0;
}

/**
 * Returns the state after a write that got no answer. The write has not taken effect yet, and may take effect later or
 * never.
 */
export function sentInDoubt(state: State, record: EntitlementRecord): State {
  const late = new Map([...state.late, record].map((each) => [recordKey(each), each]));
  return {
    ...state,
    late: [...late.entries()].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, each]) => each),
  };
}
