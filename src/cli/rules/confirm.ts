import { announceClientChange, lastClientChange } from '../../adapters/etcd/stores/cluster/client-changes.js';
import { proxyRegistry } from '../../daemons/parts.js';
import type { ProxyState } from '../../domain/cluster/switchover.js';
import type { Milliseconds } from '../../domain/time.js';
import { proxyRounds } from '../../util/tasks/rounds.js';
import { monotonic } from '../../util/time/clock.js';
import { until } from '../../util/time/until.js';
import type { Context, Opened } from '../operations/request.js';

/** A switchover's pause delays the copy. */
const COPY_LIMIT: Milliseconds = 45_000;

/** For a proxy that cannot confirm: one round, and the reload of its PgBouncers. */
export const ROUND: Milliseconds = proxyRounds.roles + 1_000;

/** An earlier error may be one that this change has cured. */
const ERRORS_COUNT_AFTER: Milliseconds = 2 * ROUND;

interface AwaitedChange {
  /** The last change that the proxies were told of. Another command may have added one. */
  readonly change: string;
  readonly waited: Milliseconds;
}

interface TellingContext extends Pick<Context, 'log' | 'signal'> {
  readonly config: Parameters<typeof proxyRegistry>[1];
}

/** How to judge a proxy that is not told of changes, as one of release 0.7.0. */
export type UntoldCheck = (proxy: ProxyState, hadRound: boolean) => boolean;

/** Whether `hasCopied` proves that a proxy's PgBouncers check the rules. Another one copies only roles, or confirms nothing. */
export const confirmsRules = ({ clientCopy, pools }: ProxyState): boolean =>
  clientCopy?.mode === 'told' &&
  pools?.template.some(({ name, value }) => name === 'auth_type' && value === 'hba') === true;

export function hasCopied(
  proxy: ProxyState,
  { change, waited }: AwaitedChange,
  untold: UntoldCheck,
): boolean {
  const { mode, change: copied } = proxy.clientCopy ?? {};
  if (mode === 'told') return copied === change;
  return mode === 'none' || (proxy.clientCopy?.error === undefined && untold(proxy, waited >= ROUND));
}

/**
 * Tells the proxies to copy the primary's roles and rules, and waits until their PgBouncers have loaded them.
 * @returns each running proxy that has not, with the reason
 */
export async function tellProxies(
  { etcd, context: { config, log, signal } }: Pick<Opened, 'etcd'> & { readonly context: TellingContext },
  untold: UntoldCheck = (_proxy, hadRound) => hadRound,
): Promise<readonly string[]> {
  const [registry, began] = [proxyRegistry(etcd, config, log), monotonic()];
  await announceClientChange(etcd, signal);
  const done = new Set<string>();
  let late: readonly ProxyState[] = [];
  const hasEnded = async (): Promise<boolean> => {
    const [change, { proxies }] = await Promise.all([lastClientChange(etcd, signal), registry.list(signal)]);
    const waited = monotonic() - began;
    for (const proxy of proxies) if (hasCopied(proxy, { change, waited }, untold)) done.add(proxy.id);
    // A proxy that restarts is missing for a moment, and its PgBouncers go on.
    late = [...proxies, ...late.filter(({ id }) => !proxies.some((one) => one.id === id))].filter(
      ({ id }) => !done.has(id),
    );
    return late.every(({ clientCopy }) => waited >= ERRORS_COUNT_AFTER && clientCopy?.error !== undefined);
  };
  await until(hasEnded, { what: 'waiting for PgBouncer', every: 100, limit: COPY_LIMIT }, signal);
  return late.map(({ id, clientCopy }) => `${id}: ${clientCopy?.error ?? 'pgcm proxy has not confirmed it'}`);
}
