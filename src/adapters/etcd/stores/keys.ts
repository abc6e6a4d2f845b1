/**
 * The etcd keys of pgcm, without the prefix from the option etcd-namespace. The keys for the primary's address and the
 * failover lock are not listed here, because their names come from the option etcd-postgres-master-key.
 */
export const keys = {
  topology: '/pgcm/topology',
  nodes: '/pgcm/nodes/',
  proxies: '/pgcm/proxies/',
  proxiesSeen: '/pgcm/proxies-seen/',
  request: '/pgcm/failover/request',
  history: '/pgcm/history/',
  entitlement: '/pgcm/entitlement',
  /** Used only if pgcm itself runs PostgreSQL. */
  coordination: '/pgcm/cluster/',
  /** Among the keys of the members, so that the application hosts of existing clusters may read them. */
  clientRequests: '/pgcm/cluster/client-requests/',
  /** The history of failovers, repairs, operations and specs. Used only in a native cluster. */
  journal: '/pgcm/journal/',
  /** What `pgcm upkeep` finds on each host. Application hosts write here too. */
  upkeep: '/pgcm/upkeep/',
  /** How to reach the backups. These keys have secrets, so application hosts must not read them. */
  repositories: '/pgcm/repositories/',
} as const;

/** These keys lie among those of the members, so that the etcd roles of existing clusters cover them. */
export const operationKeys = {
  spec: `${keys.coordination}spec`,
  operations: `${keys.coordination}operations/`,
  runner: `${keys.coordination}runner`,
} as const;

/** Each write tells the proxies to copy the roles and rules. */
export const clientChangesMarker = `${keys.coordination}changes/clients`;

export const careKeys = {
  sortOrder: `${keys.coordination}sort-order`,
  turn: `${keys.coordination}turn`,
  names: `${keys.coordination}certificates/names`,
  authority: `${keys.coordination}certificates/authority`,
} as const;

export const recoveryKeys = {
  notice: `${keys.coordination}recovery/notice`,
  returned: `${keys.coordination}recovery/returned/`,
  accessMarker: `${keys.coordination}changes/access`,
} as const;

export const memberKeys = {
  members: `${keys.coordination}members/`,
  reports: `${keys.coordination}reports/`,
  maintenance: `${keys.coordination}maintenance`,
  maintenanceMarker: `${keys.coordination}changes/maintenance`,
  /** The requests to move the primary. */
  moves: `${keys.coordination}moves/`,
  movesMarker: `${keys.coordination}changes/moves`,
} as const;

export const backupKeys = {
  state: `${keys.coordination}backups/state`,
  verified: `${keys.coordination}backups/verified`,
  requests: `${keys.coordination}backups/requests/`,
} as const;

export const hostKeys = {
  all: `${keys.coordination}hosts/`,
  admitted: `${keys.coordination}hosts/admitted/`,
  removed: `${keys.coordination}hosts/removed/`,
} as const;

/** The role of each host in PostgreSQL. These keys have password hashes, so application hosts must not read them. */
export const loginKeys = {
  all: '/pgcm/logins/',
  hosts: '/pgcm/logins/hosts/',
  inherited: '/pgcm/logins/inherited',
  sharedClosed: '/pgcm/logins/shared-closed',
} as const;

export const vipKeys = {
  all: `${keys.coordination}vip/`,
  address: `${keys.coordination}vip/address`,
  reports: `${keys.coordination}vip/hosts/`,
} as const;

export const notifyKeys = {
  all: `${keys.coordination}notify/`,
  state: `${keys.coordination}notify/state`,
  senders: `${keys.coordination}notify/senders/`,
  /** A cluster from backups has this key until `pgcm notify off`. It means nothing beside `state`. */
  undecided: `${keys.coordination}notify/undecided`,
  /** The id of a record among the repositories, so that the URLs get the same rights and encryption. */
  receivers: 'notify',
} as const;

export const journalKeys = {
  events: `${keys.journal}events/`,
  specs: `${keys.journal}specs/`,
} as const;

/** The machines that have the files of a member, but not its address. */
export const twinsKey = `${keys.coordination}twins/`;

/** How far each host has got in `pgcm move-in` or `pgcm move-back`. */
export const moveInKey = `${keys.coordination}move-in`;

export const importKeys = {
  state: `${keys.coordination}import`,
  /** Begins the ids of records among the repositories, so that passwords get the same rights and encryption. */
  access: 'import-',
} as const;

/** Held by the host that is adding itself to the members of etcd. */
export const joinLockKey = '/pgcm/joining';
