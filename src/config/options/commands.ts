/** The commands of pgcm that have options. show-config is not listed, because it accepts all options. */
export const commandNames = [
  'init',
  'join',
  'token',
  'move-in',
  'move-back',
  'supervise',
  'proxy',
  'failover',
  'cleanup',
  'create',
  'maintenance',
  'config',
  'member',
  'restart',
  'reload',
  'rebuild',
  'backup',
  'restore',
  'upgrade',
  'import',
  'operations',
  'cancel',
  'adopt',
  'recover',
  'salvage',
  'rejoin',
  'repair-etcd',
  'repair-role',
  'recover-data',
  'status',
  'history',
  'notify',
  'report',
  'show-uri',
  'cluster-config',
  'vip',
  'listen',
  'roles',
  'database',
  'clients',
  'logs',
  'psql',
  'leave',
  'remove',
  'renew',
  'certificates',
  'upkeep',
  'update-setup',
  'join-service',
  'hand-over',
  'hand-over-port',
  'stop-postgres',
  'follow',
] as const;

export const usingEtcd = commandNames.filter(
  (name) =>
    name !== 'token' &&
    name !== 'listen' &&
    name !== 'update-setup' &&
    name !== 'stop-postgres' &&
    name !== 'hand-over-port',
);

export type CommandName = (typeof commandNames)[number];

export const daemons = ['supervise', 'proxy'] as const;
export const recovering = ['recover', 'recover-data', 'salvage', 'rejoin'] as const;
export const native = ['supervise', 'create', 'follow', 'restore', 'repair-role', ...recovering] as const;
/** The commands that request an operation, and those that also only look at operations. */
export const requesting = [
  'config',
  'member',
  'restart',
  'reload',
  'rebuild',
  'maintenance',
  'backup',
  'restore',
  'upgrade',
  'import',
  'database',
] as const;
export const operating = [...requesting, 'operations', 'cancel'] as const;
/** The commands that may move the primary. */
export const moving = ['failover', 'config', 'restart', 'maintenance', 'upgrade'] as const;
/** The commands that read the status of the cluster. */
export const looking = ['status', 'report'] as const;
export const api = [
  'supervise',
  'failover',
  'cleanup',
  'recover',
  'salvage',
  'clients',
  'logs',
  'database',
  'config',
  'member',
  ...looking,
] as const;
