import { keys } from './stores/keys.js';
import { lockPrefix } from './stores/switchover/lock-key.js';

/**
 * A short name for a key or key prefix in etcd. `route` is the address of the primary, and `lock` is the failover lock.
 * The full names of these two keys are derived from the option etcd-postgres-master-key. The full names of all other
 * keys are listed in stores/keys.ts.
 */
export type KeyArea = 'route' | 'lock' | keyof typeof keys;
export type Right = 'read' | 'write' | 'readwrite';
export type Rights = Readonly<Partial<Record<Right, readonly KeyArea[]>>>;

/** The rights in etcd that each command needs. The etcd role for a command gets exactly these rights. */
export const etcdRights = {
  supervise: {
    readwrite: ['route', 'topology', 'entitlement', 'coordination', 'journal'],
    // Only the checks of health read the last two.
    read: ['lock', 'history', 'repositories', 'upkeep', 'proxies', 'proxiesSeen', 'request'],
  },
  proxy: {
    readwrite: ['proxies'],
    write: ['proxiesSeen'],
    read: ['route', 'topology', 'request', 'entitlement', 'clientRequests'],
  },
  failover: {
    readwrite: ['lock', 'request', 'history', 'journal'],
    read: ['route', 'topology', 'proxies', 'proxiesSeen', 'coordination'],
  },
  'hand-over': { readwrite: ['coordination', 'journal'], read: ['entitlement'] },
  cleanup: { readwrite: ['lock', 'request', 'proxiesSeen'], read: ['proxies', 'coordination'] },
  create: { readwrite: ['entitlement'], read: ['coordination'] },
  maintenance: { readwrite: ['coordination', 'journal'] },
  config: { readwrite: ['coordination'], read: ['journal'] },
  backup: { readwrite: ['coordination', 'repositories'], read: ['entitlement'] },
  import: { readwrite: ['coordination', 'repositories'] },
  notify: { readwrite: ['coordination', 'repositories'], read: ['journal'] },
  adopt: { readwrite: ['entitlement', 'topology'], read: ['coordination'] },
  recover: {
    readwrite: ['entitlement', 'topology', 'coordination', 'journal', 'proxies', 'proxiesSeen', 'upkeep'],
    read: ['route', 'history', 'repositories'],
  },
  status: {
    read: [
      ...(['route', 'lock', 'topology', 'proxies', 'proxiesSeen', 'request', 'history'] as const),
      ...(['entitlement', 'coordination', 'journal', 'upkeep'] as const),
    ],
  },
  history: { read: ['history', 'journal'] },
  clients: { read: ['coordination', 'proxiesSeen'] },
  logs: { read: ['coordination'] },
  psql: { read: ['topology'] },
  'show-uri': { read: ['route', 'topology'] },
} as const satisfies Readonly<Record<string, Rights>>;

/** A right on one key. A key that ends with a slash stands for all keys that begin with it. */
export interface Grant {
  readonly right: Right;
  readonly key: string;
}

/** @param masterKey the option etcd-postgres-master-key */
export function keyOf(place: KeyArea, masterKey: string): string {
  return place === 'route' ? masterKey : place === 'lock' ? lockPrefix(masterKey) : keys[place];
}

/** All application hosts read what `pgcm proxy` and `pgcm status` need. */
export const sharedGrants: readonly Grant[] = etcdRights.status.read.map((place) => ({
  right: 'read',
  key: keyOf(place, '/master'),
}));

/**
 * All that an application host may write. The keys are exact, so `app1` gets nothing of `app10`. They also protect a
 * lease: etcd lets a user revoke one, or attach a key to it, only with the right to write every key that it has.
 * @param report the name under which `pgcm upkeep` reports
 */
export function ownGrants(proxyId: string, report: string): readonly Grant[] {
  const own = [keys.proxies + proxyId, keys.proxiesSeen + proxyId, keys.upkeep + report];
  return own.map((key) => ({ right: 'readwrite', key }));
}
