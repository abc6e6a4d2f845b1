import type { ClusterStatus } from '../../checks/status.js';
import type { ProxyState } from '../../domain/cluster/switchover.js';
import { byDatabase } from '../../domain/routing/pool-state.js';
import { proxyStates, type ProxiesView, type ProxyStateName, type ProxyView } from '../view.js';
import type { Live } from './live.js';

const MOST_SHOWN = 50;

const byName = new Intl.Collator('en', { numeric: true });

export function proxiesView(status: ClusterStatus, live: Live): ProxiesView | undefined {
  if (status.proxies === undefined) return undefined;
  const registered = live.proxies?.proxies ?? status.proxies;
  const ids = new Set(registered.map(({ id }) => id));
  const published = live.route?.kind === 'route' ? live.route.route : status.route;
  const names = new Map(status.members.map(({ address, name }) => [address, name]));
  const all: ProxyView[] = [
    ...registered.map((proxy) => {
      const address = proxy.route?.address ?? '';
      const [state, detail] = stateOf(proxy, published?.address);
      return {
        id: proxy.id,
        state,
        target: names.get(address) ?? address,
        waiting: proxy.clientsWaiting,
        detail,
      };
    }),
    ...status.vanished
      .filter(({ id }) => !ids.has(id))
      .map(({ id }) => ({ id, state: 'gone' as const, target: '', waiting: 0, detail: '' })),
  ];
  const rank = ({ state }: ProxyView): number => proxyStates.indexOf(state);
  all.sort((a, b) => rank(a) - rank(b) || b.waiting - a.waiting || byName.compare(a.id, b.id));
  const counts = { errors: 0, held: 0, gone: 0, failing: 0, paused: 0, behind: 0, serving: 0 };
  for (const { state } of all) counts[state] += 1;
  const waiting = all.reduce((sum, proxy) => sum + proxy.waiting, 0);
  const databases = byDatabase(registered.flatMap((proxy) => proxy.databases ?? []));
  const items = all.slice(0, MOST_SHOWN);
  return { items, total: all.length, counts, waiting, ...(databases.length > 0 && { databases }) };
}

function stateOf(proxy: ProxyState, primary: string | undefined): readonly [ProxyStateName, string] {
  const { hold, pause, bouncers, endpoints = [], route } = proxy;
  if (pause.kind === 'paused' && hold.kind !== 'over') return ['paused', ''];
  if (hold.kind !== 'none') return [hold.kind === 'held' ? 'held' : 'errors', hold.why];
  const failing = [proxy, ...(pause.kind === 'failed' ? [pause] : []), ...bouncers, ...endpoints];
  const error = failing.find((part) => part.error !== '')?.error;
  if (error !== undefined) return ['failing', error];
  return [route !== undefined && route.address === (primary ?? route.address) ? 'serving' : 'behind', ''];
}
