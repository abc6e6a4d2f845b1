import type { keys } from './stores/keys.js';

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
    read: ['route', 'topology', 'request', 'entitlement'],
  },
  failover: {
    readwrite: ['lock', 'request', 'history', 'journal'],
    read: ['route', 'topology', 'proxies', 'proxiesSeen', 'coordination'],
  },
  'hand-over': { readwrite: ['coordination', 'journal'], read: ['entitlement'] },
  cleanup: { readwrite: ['lock', 'request', 'proxiesSeen'], read: ['proxies', 'coordination'] },
  create: { readwrite: ['entitlement'], read: ['coordination'] },
  maintenance: { readwrite: ['coordination'] },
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
  'show-uri': { read: ['route', 'topology'] },
} as const satisfies Readonly<Record<string, Rights>>;

/**
 * The rights of an application host, which runs `pgcm proxy` and `pgcm status`. Such a host cannot change the address
 * of the primary.
 */
export const appHostRights: Rights = {
  readwrite: ['proxies', 'proxiesSeen', 'upkeep'],
  read: etcdRights.status.read.filter((place) => !['proxies', 'proxiesSeen', 'upkeep'].includes(place)),
};
