import { clusterConfigHelp } from '../managers/registry.js';
import type { OptionName } from '../config/options.js';
import type { Topic } from './commands.js';
import { databaseUsages } from './database/help.js';
import { inspectUsages } from './inspect/help.js';

export interface CommandGroup {
  readonly task: string;
  readonly topics: readonly Topic[];
}

/** The commands of `pgcm --help`. */
export const dailyGroups: readonly CommandGroup[] = [
  { task: 'Create a cluster, and add hosts', topics: ['init', 'token', 'join'] },
  { task: 'Look at the cluster', topics: ['status', 'explain', 'clients', 'logs', 'history'] },
  { task: 'Operate it', topics: ['failover', 'database', 'psql', 'config', 'restart', 'maintenance'] },
  { task: 'Back it up', topics: ['backup', 'restore'] },
];

/** All commands by task, in the order of `pgcm help --all`. */
export const commandGroups: readonly CommandGroup[] = [
  { task: 'Create a cluster, and add hosts', topics: ['init', 'token', 'join'] },
  { task: 'Run the daemons', topics: ['supervise', 'proxy'] },
  {
    task: 'Look at the cluster',
    topics: [
      'status',
      'explain',
      'clients',
      'logs',
      'history',
      'operations',
      'notify',
      'report',
      'show-uri',
      'show-config',
      'version',
    ],
  },
  {
    task: 'Operate it',
    topics: [
      'failover',
      'database',
      'psql',
      'config',
      'restart',
      'upgrade',
      'reload',
      'member',
      'maintenance',
      'cancel',
      'vip',
    ],
  },
  {
    task: 'Back it up and repair it',
    topics: ['backup', 'restore', 'rebuild', 'cleanup', 'adopt', 'repair-role'],
  },
  { task: 'Recover from lost hosts', topics: ['recover', 'salvage', 'rejoin', 'repair-etcd'] },
  {
    task: 'Update and remove hosts',
    topics: ['listen', 'roles', 'update-setup', 'certificates', 'renew', 'leave', 'remove'],
  },
  { task: 'Come from another server or cluster manager', topics: ['import', 'move-in', 'move-back'] },
  { task: 'Set up a cluster by hand', topics: ['create', 'cluster-config'] },
  {
    task: 'Internal, run by systemd or by pgcm',
    topics: [
      'upkeep',
      'join-service',
      'hand-over',
      'hand-over-port',
      'recover-data',
      'follow',
      'stop-postgres',
    ],
  },
];

export interface Usage {
  readonly examples: readonly string[];
  /** The few options that people choose for this command. Its help explains these, and only lists the others. */
  readonly options: readonly OptionName[];
}

export const usages: Readonly<Record<Topic, Usage>> = {
  ...databaseUsages,
  ...inspectUsages,
  status: {
    examples: ['pgcm status', 'pgcm status --watch', 'pgcm status --all'],
    options: ['verbose', 'watch', 'all', 'json'],
  },
  explain: {
    examples: ['pgcm explain disk-full', 'pgcm explain PgcmNoPrimary', 'pgcm explain'],
    options: [],
  },
  report: { examples: ['pgcm report', 'pgcm report /tmp/report.tar.gz'], options: [] },
  history: { examples: ['pgcm history'], options: ['json'] },
  'show-uri': {
    examples: [
      'pgcm show-uri --endpoint pooled --uri-user app --uri-dbname app',
      'pgcm show-uri --role replica --uri-dbname app',
    ],
    options: ['endpoint', 'role', 'uri-host', 'uri-user', 'uri-dbname', 'uri-port'],
  },
  'show-config': { examples: ['pgcm show-config'], options: [] },
  version: { examples: ['pgcm version'], options: [] },
  failover: {
    examples: [
      'pgcm failover --dry-run',
      'pgcm failover',
      'pgcm failover --to pg03 --terminate-blockers 30s',
    ],
    options: ['to', 'dry-run', 'at', 'terminate-blockers', 'accept-loss', 'force', 'json'],
  },
  maintenance: {
    examples: ['pgcm maintenance on', 'pgcm maintenance off', 'pgcm maintenance on pg02'],
    options: ['dry-run', 'accept-loss'],
  },
  config: {
    examples: [
      'pgcm config set work_mem=16MB',
      'pgcm config set max_connections=600 --restart',
      "pgcm config set hba='hostssl shop shop 10.0.0.0/24 scram-sha-256'",
      'pgcm config tune --restart',
      'pgcm config rollback',
    ],
    options: ['restart', 'member', 'dry-run', 'json'],
  },
  member: {
    examples: ['pgcm member', 'pgcm member set pg03 priority=0 zone=east'],
    options: ['dry-run', 'json'],
  },
  restart: {
    examples: ['pgcm restart --pending --dry-run', 'pgcm restart pg02', 'pgcm restart --at 03:00'],
    options: ['pending', 'at', 'dry-run', 'terminate-blockers', 'force', 'json'],
  },
  reload: { examples: ['pgcm reload'], options: ['dry-run', 'json'] },
  upgrade: {
    examples: ['pgcm upgrade --to 17 --dry-run', 'pgcm upgrade --to 17', 'pgcm upgrade --finish'],
    options: ['to', 'max-pause', 'finish', 'back', 'at', 'dry-run', 'json'],
  },
  import: {
    examples: [
      "pgcm import copy 'postgres://mover@old?sslrootcert=ca' --passwords-file pw",
      'pgcm import switch',
      'pgcm import finish',
    ],
    options: ['passwords-file', 'sql', 'accept-new-types', 'one-way', 'max-pause', 'dry-run', 'json'],
  },
  rebuild: { examples: ['pgcm rebuild pg03'], options: ['use-backup', 'discard-data', 'dry-run', 'json'] },
  backup: {
    examples: [
      'pgcm backup setup /mnt/backups',
      'pgcm backup setup s3://backups/shop --s3-region eu-west-1',
      'pgcm backup list',
    ],
    options: ['encrypt', 'storage-endpoint', 's3-region', 'backup-time', 'keep-backups', 'full', 'json'],
  },
  restore: {
    examples: [
      'pgcm restore --list-drops',
      'pgcm restore --to 2030-01-31T14:05+01:00 --database shop --table orders',
      'pgcm restore --to point:before-release',
    ],
    options: ['to', 'database', 'table', 'into', 'undo', 'discard', 'dry-run'],
  },
  operations: { examples: ['pgcm operations'], options: ['json'] },
  cancel: { examples: ['pgcm cancel 5f3a9c01'], options: ['force', 'json'] },
  notify: {
    examples: [
      'pgcm notify setup https://chat.example.com/hooks/SECRET',
      'pgcm notify test',
      'pgcm notify off',
    ],
    options: [],
  },
  listen: { examples: ['pgcm listen', 'pgcm listen 172.17.0.1', 'pgcm listen localhost'], options: [] },
  vip: { examples: ['pgcm vip', 'pgcm vip 10.0.0.100', 'pgcm vip --remove'], options: ['remove'] },
  cleanup: { examples: ['pgcm cleanup', 'pgcm cleanup --forget-proxy app1'], options: ['forget-proxy'] },
  adopt: { examples: ['runuser -u postgres -- pgcm adopt pg02 --dry-run'], options: ['dry-run'] },
  recover: {
    examples: ['pgcm recover --dry-run', 'pgcm recover --lost pg01,pg02'],
    options: ['lost', 'dry-run', 'force'],
  },
  salvage: {
    examples: [
      'pgcm salvage',
      'pgcm salvage --database shop --table orders --save rows',
      'pgcm salvage --load rows',
    ],
    options: ['database', 'table', 'save', 'load'],
  },
  rejoin: {
    examples: ['pgcm rejoin', 'pgcm rejoin --member-name pg04'],
    options: ['member-name', 'yes', 'dry-run'],
  },
  'repair-role': { examples: ['pgcm repair-role'], options: [] },
  'repair-etcd': { examples: ['pgcm repair-etcd'], options: ['member-address', 'dry-run'] },
  follow: { examples: ['runuser -u postgres -- pgcm follow run'], options: [] },
  'recover-data': { examples: ['runuser -u postgres -- pgcm recover-data look'], options: [] },
  init: {
    examples: [
      'pgcm init',
      'pgcm init --postgres-version 18',
      'pgcm init --postgres-data-dir /srv/pgcm/data --postgres-port 5433',
      'pgcm init --existing /var/lib/postgresql/17/main --dry-run',
      'pgcm init --from-backup pgcm-kit.json --follow --delay 1h',
    ],
    options: ['existing', 'listen', 'vip', 'cluster', 'member-name', 'member-address', 'dry-run'],
  },
  token: {
    examples: ['pgcm token', 'pgcm token --app --hosts 20', 'pgcm token --app --roles shop,reports'],
    options: ['app', 'roles', 'hosts', 'json'],
  },
  roles: { examples: ['pgcm roles', 'pgcm roles app1', "pgcm roles app1 '*' migrator"], options: [] },
  join: {
    examples: ['pgcm join pg01 --token-file FILE', 'pgcm join pg01 --token-file FILE --app'],
    options: ['token', 'token-file', 'app', 'witness', 'listen', 'member-address', 'dry-run'],
  },
  'move-in': {
    examples: [
      'pgcm move-in --etcd-endpoints http://10.0.0.1:2379 --dry-run',
      'pgcm move-in pg01 --token-file FILE',
    ],
    options: ['etcd-endpoints', 'token-file', 'replace-certificate', 'dry-run'],
  },
  'move-back': { examples: ['pgcm move-back --dry-run', 'pgcm move-back'], options: ['dry-run', 'force'] },
  'update-setup': {
    examples: ['pgcm update-setup --dry-run', 'pgcm update-setup'],
    options: ['dry-run', 'yes'],
  },
  leave: { examples: ['pgcm leave --dry-run', 'pgcm leave'], options: ['dry-run'] },
  remove: { examples: ['pgcm remove pg03'], options: [] },
  create: {
    examples: ['runuser -u postgres -- pgcm create --standby-password-file FILE'],
    options: ['postgres-data-dir', 'postgres-config-file', 'standby-password-file'],
  },
  'cluster-config': {
    examples: clusterConfigHelp.examples,
    options: ['cluster-members', 'postgres-data-dir', 'agent-rebuild', 'no-fencing'],
  },
  supervise: {
    examples: ['pgcm supervise --config-file /etc/pgcm/config.toml'],
    options: ['config-file', 'cluster-manager', 'sync-mode', 'sync-standbys', 'silence-timeout'],
  },
  proxy: {
    examples: ['pgcm proxy --config-file /etc/pgcm/config.toml'],
    options: [
      'config-file',
      'pgbouncer-config-template-file',
      'probe-user',
      'hold-timeout',
      'replica-fallback',
    ],
  },
  renew: { examples: ['pgcm renew', 'pgcm renew --force'], options: ['force'] },
  certificates: {
    examples: ['pgcm certificates', 'pgcm certificates names db.example.com', 'pgcm certificates replace-ca'],
    options: ['client-tls-cert', 'client-tls-key', 'remove', 'ca-cert', 'ca-key', 'force', 'dry-run'],
  },
  upkeep: { examples: ['pgcm upkeep'], options: [] },
  'hand-over-port': {
    examples: ['runuser -u postgres -- pgcm hand-over-port /etc/pgbouncer/pgbouncer.ini'],
    options: [],
  },
  'join-service': { examples: ['pgcm join-service'], options: [] },
  'hand-over': { examples: ['pgcm hand-over'], options: [] },
  'stop-postgres': { examples: ['runuser -u postgres -- pgcm stop-postgres'], options: [] },
};
