import { UnboundLogin } from '../../../adapters/postgres/client/channel-binding.js';
import { hasCode } from '../../../domain/errors.js';
import { type ImportAccess, type ImportState, sourceNameOf } from '../../../domain/operations/import.js';
import type { ImportStore } from '../../../domain/operations/import-store.js';
import { runWithDeadline } from '../../../util/time/deadline.js';
import { type ImportServers, literal, OWN, rejectionOf } from '../servers.js';
import { namesIn } from '../task.js';
import { conninfo, subscriptionAddress } from './addresses.js';
import { loginError } from './verification.js';

/**
 * The source's pg_hba.conf may have another method for each member. So each tries channel binding when it first is the
 * primary. The result stays, because an impostor could otherwise end the check just by failing it.
 */

export const withoutBinding = (access: ImportAccess): ImportAccess => ({
  ...access,
  source: { ...access.source, binding: undefined },
});

/** How the primary logs in for the running import. */
export async function primaryAccess(
  store: ImportStore,
  state: ImportState,
  member: string,
  signal: AbortSignal,
): Promise<ImportAccess> {
  const access = await store.access(state.access, signal);
  if (state.source.binding === undefined) return withoutBinding(access);
  let isBound = recorded(state, member);
  // Clients wait for the cluster to open, which needs no source.
  const isUrgent = state.side === 'cluster' && state.pausedFor !== '';
  if (isBound === undefined && !isUrgent && access.source.binding !== undefined) {
    const found = await runWithDeadline('pgcm import', Infinity, signal, () => trial(access, state));
    // The watch and an operation run side by side.
    const now = await store.read(signal);
    if (now?.access !== state.access) return access;
    isBound = recorded(now, member);
    if (isBound === undefined && found !== undefined) {
      const list = found ? 'boundMembers' : 'unboundMembers';
      const changed = await store.change({ [list]: [...(now[list] ?? []), member] }, signal);
      isBound = recorded(changed.state, member);
    }
  }
  return isBound === false ? withoutBinding(access) : access;
}

function recorded(
  { boundMembers = [], unboundMembers = [] }: ImportState,
  member: string,
): boolean | undefined {
  if (boundMembers.includes(member)) return true;
  return unboundMembers.includes(member) ? false : undefined;
}

/** @returns whether channel binding works, or undefined if a login times out, or all fail for other reasons */
async function trial({ source, password }: ImportAccess, state: ImportState): Promise<boolean | undefined> {
  let works: true | undefined;
  for (const database of state.databases) {
    const error = await loginError(source, password, sourceNameOf(database));
    if (error instanceof UnboundLogin) return false;
    if (hasCode(error, 'timed-out')) return undefined;
    if (error === undefined) works = true;
  }
  return works;
}

const MISMATCHED = `SELECT datname FROM pg_subscription JOIN pg_database d ON d.oid = subdbid
  WHERE subname = '${OWN}' AND datname = ANY ($1) AND (strpos(subconninfo, $2) > 0) <> $3`;

/** A new primary inherits the subscriptions with the former one's way to log in. */
export async function alignSubscriptions(
  { source, cluster }: ImportServers,
  access: ImportAccess,
  state: ImportState,
): Promise<void> {
  if (state.source.binding === undefined) return;
  const values = [
    namesIn(state),
    conninfo({ channel_binding: 'require' }),
    access.source.binding !== undefined,
  ];
  const mismatched = (): Promise<readonly string[]> => cluster.list('postgres', MISMATCHED, ...values);
  for (const database of await mismatched()) {
    const address = literal(subscriptionAddress({ source, access }, database));
    const error = await rejectionOf(
      cluster.rows(database, `ALTER SUBSCRIPTION ${OWN} CONNECTION ${address}`),
    );
    // If the watch and an operation do this at once, one of them fails.
    if (error !== undefined && (await mismatched()).includes(database)) throw error;
  }
}
