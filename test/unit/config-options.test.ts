import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { describe, it } from 'node:test';
import { parse } from 'smol-toml';
import {
  declaration,
  flagNames,
  optionNames,
  variableName,
  type Config,
  type ConfigOf,
} from '../../src/config/options.js';
import { showConfig } from '../../src/config/show.js';
import { withOptionTables } from '../../scripts/docs/options.js';
import { packageFile } from '../../src/util/files/package-root.js';
import { load, temporaryFile } from '../support/config.js';

/**
 * The options of pgsql-cluster-manager, which pgcm replaces. Existing configuration files depend on these option names
 * and defaults.
 */
const inherited = {
  'etcd-namespace': '',
  'etcd-endpoints': ['http://127.0.0.1:2379'],
  'etcd-timeout': 3_000,
  'etcd-dial-timeout': 3_000,
  'etcd-keep-alive-time': 30_000,
  'etcd-keep-alive-timeout': 5_000,
  'etcd-postgres-master-key': '/master',
  'pgbouncer-user': 'pgbouncer',
  'pgbouncer-password': '',
  'pgbouncer-database': 'pgbouncer',
  'pgbouncer-socket-dir': ['/var/run/postgresql'],
  'pgbouncer-port': [6432],
  'pgbouncer-config-file': '/etc/pgbouncer/pgbouncer.ini',
  'pgbouncer-config-template-file': '/etc/pgbouncer/pgbouncer.ini.template',
  'pgbouncer-timeout': 5_000,
  'pgbouncer-retry-interval': 5_000,
  'etcd-stream-poll-interval': 60_000,
  'etcd-get-timeout': 5_000,
  'bind-address': ':8080',
  'postgres-master-crm-xpath': "//node/instance_attributes/nvpair[@value='LATEST']/../..",
  'host-key-update-retry-interval': 1_000,
  'pacemaker-poll-interval': 1_000,
  'pacemaker-get-timeout': 500,
  'failover-api-endpoints': ['pg01:8080', 'pg02:8080', 'pg03:8080'],
  'health-check-timeout': 2_000,
  'lock-timeout': 5_000,
  'quiet-timeout': 30_000,
  'pause-timeout': 5_000,
  'pause-expiry': 25_000,
  'resume-timeout': 5_000,
  'pacemaker-timeout': 20_000,
};

/**
 * A valid configuration. Every option has a non-default value, except the options that name a password or token file.
 */
const samples: Record<Exclude<keyof Config, 'config-file' | 'output'>, string> = {
  'log-format': 'json',
  via: 'pg01',
  roles: 'shop',
  database: 'shop',
  table: 'orders',
  'list-drops': 'true',
  'scratch-dir': '/var/tmp',
  save: '/root/rows',
  load: '/root/rows',
  since: '2h',
  until: '1h',
  lost: 'pg01,pg02',
  token: 'hunter9',
  'token-file': '',
  app: 'true',
  existing: '/srv/main',
  'postgres-version': '18',
  'replace-certificate': 'true',
  follow: 'true',
  at: '03:00',
  pending: 'true',
  ...{
    network: '10.0.0.0/24',
    'pool-mode': 'transaction',
    'pool-size': '40',
    'passwords-file': '/root/passwords',
    'one-way': 'true',
    'accept-functions': 'true',
    'accept-new-types': 'true',
    'accept-differences': 'true',
    'accept-loss': 'true',
    sql: 'true',
    'backup-every': '6h',
    'backup-time': '03:00',
    'full-every': '3d',
    'keep-backups': '3',
    'pgbackrest-option': 'process-max=8',
    'verify-every': '1d',
  },
  ...{
    'verify-folder': '/srv/scratch',
    encrypt: 'false',
    stored: 'true',
    'passphrase-file': '/root/passphrase',
    full: 'true',
  },
  ...{
    's3-endpoint': 's3:9000',
    'storage-endpoint': 'blobs:9000',
    'storage-credentials-file': '/root/key',
    'storage-ca-file': '/root/storage-ca',
    'instance-role': 'true',
    repository: '/mnt/copy',
    's3-region': 'here',
    's3-credentials-file': '/root/keys',
    's3-profile': 'backups',
    's3-ca-file': '/root/ca',
  },
  ...{
    into: '/srv/old',
    undo: 'true',
    'max-pause': '90s',
    finish: 'true',
    back: 'true',
    'for-upgrade': 'abc',
    discard: 'true',
    yes: 'true',
    'from-backup': '/root/kit',
    clone: 'true',
    delay: '1h',
    'use-backup': 'true',
    'discard-data': 'true',
  },
  witness: 'true',
  restart: 'true',
  member: 'pg02',
  vip: '10.0.0.100',
  listen: '172.17.0.1',
  'vip-address': '10.0.0.101',
  remove: 'true',
  'ca-cert': '/etc/ca.crt',
  'ca-key': '/etc/ca.key',
  'client-tls-cert': '/etc/ssl/db.crt',
  'client-tls-key': '/etc/ssl/private/db.key',
  hosts: '2',
  'etcd-namespace': '/pgcm-clusters/shop',
  'etcd-endpoints': 'https://a:2379,https://b:2379',
  'etcd-timeout': '1500ms',
  'etcd-dial-timeout': '4s',
  'etcd-keep-alive-time': '1m30s',
  'etcd-keep-alive-timeout': '6s',
  'etcd-postgres-master-key': '/primary',
  'route-allow': '10.77.0.0/24,2001:db8::/64',
  'etcd-tls-ca': '/tls/ca',
  'etcd-tls-cert': '/tls/cert',
  'etcd-tls-key': '/tls/key',
  'etcd-user': 'root',
  'etcd-password': 'hunter2',
  'etcd-password-file': '',
  'pgbouncer-user': 'admin',
  'pgbouncer-password': 'hunter3',
  'pgbouncer-password-file': '',
  'pgbouncer-database': 'console',
  'pgbouncer-socket-dir': '/run/a,/run/b',
  'pgbouncer-port': '6432,6433',
  'pgbouncer-session-port': '7433',
  'pgbouncer-read-only-port': '7434',
  'pgbouncer-config-file': '/tmp/ini',
  'pgbouncer-config-template-file': '/tmp/template',
  'pgbouncer-timeout': '7s',
  'pgbouncer-retry-interval': '8s',
  'etcd-stream-poll-interval': '2m',
  'etcd-get-timeout': '9s',
  'bind-address': '127.0.0.1:9090',
  'http-address': 'off',
  'web-page': 'false',
  'web-page-hosts': 'db.example.com,db',
  'web-page-queries': 'true',
  'api-token': 'hunter7hunter7hunter7',
  'api-token-file': '',
  'api-insecure': 'true',
  'api-operators': 'dba01,dba02',
  'api-readers': 'monitor',
  'api-tls-ca': '/api/ca',
  'api-tls-cert': '/api/cert',
  'api-tls-key': '/api/key',
  'cluster-manager': 'patroni',
  'patroni-urls': 'https://a:8008,https://b:8008',
  'patroni-user': 'operator',
  'patroni-password': 'hunter8',
  'patroni-password-file': '',
  'patroni-tls-ca': '/patroni/ca',
  'patroni-tls-cert': '/patroni/cert',
  'patroni-tls-key': '/patroni/key',
  'patroni-poll-interval': '2s',
  'patroni-timeout': '3s',
  'pacemaker-resource': 'ms_pg',
  'postgres-master-crm-xpath': '//x',
  'host-key-update-retry-interval': '2s',
  'pacemaker-poll-interval': '3s',
  'pacemaker-get-timeout': '600ms',
  'postgres-socket-dir': '/run/pg',
  'postgres-port': '5433',
  'postgres-user': 'monitor',
  'postgres-database': 'app',
  'postgres-password': 'hunter4',
  'postgres-password-file': '',
  'postgres-timeout': '1s',
  'postgres-tls': 'verify-ca',
  'postgres-tls-ca': '/tls/postgres-ca.pem',
  'failover-api-endpoints': 'a:1,b:2',
  'health-check-timeout': '3s',
  'lock-timeout': '6s',
  'quiet-timeout': '45s',
  'pause-timeout': '7s',
  'pause-expiry': '0',
  'allow-endless-pause': 'true',
  'promote-timeout': '31s',
  'resume-timeout': '6s',
  'replication-user': 'manager',
  'replication-password': 'hunter6',
  'replication-password-file': '',
  'sync-standbys': '2',
  'sync-mode': 'strict',
  'agent-state-dir': '/srv/state',
  node: 'pg02',
  'cluster-tool': 'pcs',
  'cluster-members': 'pg01=10.0.0.1,pg02=10.0.0.2',
  'postgres-config-file': '/srv/postgresql.conf',
  'postgres-log-file': '/srv/log',
  'standby-user': 'standby',
  'standby-conninfo': 'sslmode=verify-full',
  'agent-etcd-user-file': '/srv/etcd-user',
  'agent-rebuild': 'true',
  'agent-start-timeout': '1h0m0s',
  'no-fencing': 'true',
  'postgres-data-dir': '/srv/data',
  'postgres-bin-dir': '/srv/bin',
  'pgbouncer-users-file': '/srv/users',
  'pgbouncer-hba-file': '/etc/pgbouncer/rules.conf',
  'max-replica-lag': '32MB',
  'replica-fallback': 'primary',
  role: 'replica',
  endpoint: 'session',
  'uri-host': 'db.example.org',
  'uri-user': 'reader',
  'uri-dbname': 'app',
  'uri-port': '5433',
  'proxy-id': 'app-7',
  'proxy-socket': '/run/other/proxy.sock',
  'probe-user': 'prober',
  'probe-database': 'app',
  'probe-port': '5433',
  'probe-password': 'hunter5',
  'probe-password-file': '',
  'probe-interval': '2s',
  'probe-keep-connection': 'false',
  'hold-timeout': '45s',
  'delay-packets': 'true',
  'destroy-sockets': 'false',
  'checkpoint-timeout': '7s',
  'no-checkpoint': 'true',
  'catch-up-timeout': '9s',
  'handover-timeout': '2s',
  'rejoin-timeout': '8s',
  'no-rejoin': 'true',
  to: 'pg03',
  'dry-run': 'true',
  force: 'true',
  'terminate-blockers': '30s',
  'max-lag': '1MB',
  json: 'true',
  'forget-proxy': 'app-9',
  'pacemaker-timeout': '21s',
  'pacemaker-agent': 'pgcm',
  'agent-socket': '/run/other/socket',
  'member-name': 'db1',
  'member-address': '10.77.0.11',
  'silence-timeout': '700ms',
  'hang-timeout': '12s',
  'isolation-timeout': '13s',
  'drain-timeout': '14s',
  'standby-password': 'hunter9',
  'standby-password-file': '',
  'maintenance-mode': 'on',
  cluster: 'shop',
  verbose: 'true',
  watch: 'true',
  'watch-interval': '2s',
  all: 'true',
  'report-file': '/tmp/report.tar.gz',
};

describe('the options', () => {
  it('include the options of pgsql-cluster-manager with the same defaults', async () => {
    const { plain } = await load();
    const chosen = Object.keys(inherited).map((name) => [name, plain[name as keyof Config]]);
    assert.deepEqual(Object.fromEntries(chosen), inherited);
  });

  it('get their TypeScript types from their declaration', async () => {
    const { config } = await load();
    const timeout: number = config['etcd-timeout'].span;
    const endpoints: readonly string[] = config['etcd-endpoints'];
    const ports: readonly number[] = config['pgbouncer-port'];
    const format: 'auto' | 'logfmt' | 'json' = config['log-format'];
    const endless: boolean = config['allow-endless-pause'];
    const forProxy: ConfigOf<'proxy'> = config;
    // @ts-expect-error: a command sees only the options that are declared for it.
    const foreign: unknown = forProxy['lock-timeout'];
    assert.equal(foreign, config['lock-timeout']);
    assert.deepEqual(
      [timeout, endpoints.length, ports.length, format, endless],
      [3_000, 1, 1, 'auto', false],
    );
  });

  it('work the same whether they are set by flag, environment variable or configuration file', async () => {
    const env = Object.fromEntries(
      Object.entries(samples).map(([name, value]) => [variableName(name as keyof Config), value]),
    );
    const toml = Object.entries(samples)
      .map(([name, value]) => `${name} = ${JSON.stringify(value)}\n`)
      .join('');
    const byFlag = await load({ flags: samples });
    const byEnvironment = await load({ env });
    const byFile = await load({ toml });
    assert.deepEqual(byEnvironment.config, byFlag.config);
    assert.deepEqual({ ...byFile.config, 'config-file': '' }, byFlag.config);
    assert.deepEqual(Object.keys(byFlag.config), optionNames);
    const same = Object.keys(samples).filter((name) => {
      const key = name as keyof Config;
      return JSON.stringify(byFlag.config[key]) === JSON.stringify(declaration(key).default);
    });
    assert.deepEqual(
      same,
      Object.keys(samples).filter((name) => /(password|token)-file$/.test(name)),
    );
  });

  it('explain in their help texts how each duration affects the clients', () => {
    const silent = optionNames
      .filter((name) => declaration(name).kind.label === 'DURATION')
      .filter((name) => !/client|everybody/i.test(declaration(name).explain));
    assert.deepEqual(silent, []);
  });

  it('are up to date in docs/reference/options.md', () => {
    const document = readFileSync(packageFile('docs/reference/options.md'), 'utf8');
    assert.ok(
      document === withOptionTables(document),
      'docs/reference/options.md is outdated: run `npm run build`, and then `node scripts/update-docs.mjs`',
    );
    for (const name of flagNames)
      assert.equal(document.split(`<br>\`${variableName(name)}\``).length - 1, 1, `the rows for ${name}`);
  });

  it('cannot be inserted into a document whose start and end markers are in the wrong order', () => {
    assert.throws(() => withOptionTables('# x\n<!-- options:end --><!-- options:start -->'), /options:start/);
  });
});

describe('show-config', () => {
  it('prints a configuration file that reproduces every setting except the secrets', async () => {
    const shown = await load({ flags: samples });
    const text = showConfig(shown);
    const again = await load({ toml: text });
    const secrets = {
      token: '',
      'etcd-password': '',
      'api-token': '',
      'pgbouncer-password': '',
      'patroni-password': '',
      'postgres-password': '',
      'replication-password': '',
      'probe-password': '',
      'standby-password': '',
    };
    assert.deepEqual({ ...again.config, 'config-file': '' }, { ...shown.config, ...secrets });
    for (const name of flagNames) assert.match(text, new RegExp(`^(# )?${name} = `, 'm'));
    assert.match(text, /^# \[\[output\]\]$/m);
  });

  it('prints defaults that can be loaded back unchanged', async () => {
    const shown = await load();
    const again = await load({ toml: showConfig(shown) });
    assert.deepEqual({ ...again.config, 'config-file': '' }, shown.config);
    // By default, promote-timeout has the same value as pause-expiry. This must still hold if the configuration file
    // was written by show-config.
    const later = await load({
      flags: { 'config-file': temporaryFile(showConfig(shown)), 'pause-expiry': '40s' },
    });
    assert.equal(later.config['promote-timeout'].span, 40_000);
  });

  it('never shows a password or a token', async () => {
    const text = showConfig(await load({ flags: samples }));
    assert.doesNotMatch(text, /hunter/);
    for (const name of [
      'token',
      'etcd-password',
      'api-token',
      'pgbouncer-password',
      'postgres-password',
      'replication-password',
      'probe-password',
    ]) {
      assert.match(text, new RegExp(`^# ${name} = "\\.\\.\\."$`, 'm'));
      assert.doesNotMatch(text, new RegExp(`^${name} =`, 'm'));
    }
  });

  it('explains each option in a comment: its purpose, its default, the commands that use it, and where it was set', async () => {
    const text = showConfig(await load({ env: { PGCM_LOCK_TIMEOUT: '9s' } }));
    const block = text.split('\n\n').find((part) => part.includes('\nlock-timeout = '));
    assert.match(block ?? '', /^# How long to wait for the lock that prevents/);
    assert.match(
      block ?? '',
      /\n# Default: 5s\. Used by failover and cleanup\. Set by the environment\.\nlock-timeout = "9s"$/,
    );
    assert.ok(text.split('\n').every((line) => line.length <= 100));
  });

  it('comments out an obsolete option, unless somebody has set it', async () => {
    const name = 'postgres-master-crm-xpath';
    const shown = showConfig(await load());
    assert.match(shown, new RegExp(`^# ${name} = "//node`, 'm'));
    assert.deepEqual((await load({ toml: shown })).warnings, []);
    assert.match(showConfig(await load({ flags: { [name]: '//x' } })), new RegExp(`^${name} = "//x"$`, 'm'));
  });

  it('comments out promote-timeout if its value is inherited from pause-expiry', async () => {
    assert.match(
      showConfig(await load({ flags: { 'pause-expiry': '30s' } })),
      /^# promote-timeout = "30s"$/m,
    );
    assert.match(
      showConfig(await load({ flags: { 'promote-timeout': '30s' } })),
      /^promote-timeout = "30s"$/m,
    );
    assert.deepEqual(Object.keys(parse(showConfig(await load()))).includes('promote-timeout'), false);
  });
});
