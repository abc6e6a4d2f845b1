/** Ordinary mistakes on the README's hosts. See mistakes.test.ts. */
import { readmeHosts, type ReadmeHost } from '../../playground/hosts/installed.js';

export interface Roles {
  readonly primary: ReadmeHost;
  /** The standby that a failover would promote. */
  readonly sync: ReadmeHost;
  readonly other: ReadmeHost;
}

type Commands = readonly (readonly [ReadmeHost, string])[];

export interface Mistake {
  readonly name: string;
  /** What a status that names the mistake says. */
  readonly says: RegExp;
  readonly make: Commands;
  /** These run whether or not `primary` has lost its power. */
  readonly undo: Commands;
}

const psql = (sql: string, database = 'postgres'): string =>
  `cd / && runuser -u postgres -- psql -XAtq -v ON_ERROR_STOP=1 -d ${database} <<'SQL'\n${sql}\nSQL`;

const DATA = '$(echo /var/lib/postgresql/*/pgcm)';
const RELOAD = `kill -HUP $(head -n 1 ${DATA}/postmaster.pid)`;
const { app1: APP } = readmeHosts;

/** Drops packets that leave this host, as a firewall would. */
function firewall(host: ReadmeHost, ...rules: readonly string[]): Pick<Mistake, 'make' | 'undo'> {
  const all = (verb: string): Commands =>
    rules.map((rule) => [host, `ip rule ${verb} ipproto tcp ${rule} blackhole`]);
  return { make: all('add'), undo: all('delete') };
}

function edited(host: ReadmeHost, file: string, edit: string, then = 'true'): Pick<Mistake, 'make' | 'undo'> {
  return {
    make: [[host, `file=${file}; cp -aL $file /root/saved && ${edit} && ${then}`]],
    undo: [[host, `cp -a /root/saved ${file} && ${then}`]],
  };
}

const setting = (host: ReadmeHost, line: string): Pick<Mistake, 'make' | 'undo'> =>
  edited(host, '/etc/pgcm/postgresql.conf', `echo "${line}" >>$file`, RELOAD);

const rule = (host: ReadmeHost, line: string): Pick<Mistake, 'make' | 'undo'> =>
  edited(host, `${DATA}/pg_hba.conf`, `sed -i '1i ${line}' $file`, RELOAD);

const pair = (host: ReadmeHost, make: string, undo: string): Pick<Mistake, 'make' | 'undo'> => ({
  make: [[host, make]],
  undo: [[host, undo]],
});

const stopped = (host: ReadmeHost, unit: string): Pick<Mistake, 'make' | 'undo'> =>
  pair(host, `systemctl stop ${unit}`, `systemctl start ${unit}`);

const frozen = (host: ReadmeHost, unit: string): Pick<Mistake, 'make' | 'undo'> =>
  pair(
    host,
    `kill -STOP $(systemctl show -P MainPID ${unit})`,
    `kill -CONT $(systemctl show -P MainPID ${unit})`,
  );

/** Changes the password of a role in the database, and not in pgcm's files. */
function password({ primary, sync }: Roles, role: string, read: string): Pick<Mistake, 'make' | 'undo'> {
  const reset = `echo "ALTER ROLE ${role} PASSWORD '$(${read})'" | (cd / && runuser -u postgres -- psql -XAtq)`;
  return {
    make: [[primary, psql(`ALTER ROLE ${role} PASSWORD 'changed'`)]],
    undo: [primary, sync].map((host) => [host, reset]),
  };
}

const inApp = (file: string): string =>
  `${DATA}/base/$(cd / && runuser -u postgres -- psql -XAtqc "SELECT oid FROM pg_database WHERE datname = 'app'")/${file}`;

/** The test creates this tablespace before the first mistake. */
export const TABLESPACE = '/srv/archive';

export function mistakesFor(roles: Roles): readonly Mistake[] {
  const { primary, sync, other } = roles;
  const [syncAt, otherAt] = [readmeHosts[sync], readmeHosts[other]];
  const cannotConnect = /clients of proxy app1 cannot connect/;
  const mistakes: readonly (readonly [string, RegExp, Pick<Mistake, 'make' | 'undo'>])[] = [
    [
      "a standby's firewall lacks the application host",
      cannotConnect,
      firewall(sync, `to ${APP} sport 5432`),
    ],
    [
      "the application host's firewall admits only the primary",
      cannotConnect,
      firewall('app1', `to ${syncAt} dport 5432`, `to ${otherAt} dport 5432`),
    ],
    [
      'a firewall between the standbys blocks PostgreSQL',
      /new replication connection/,
      firewall(sync, `to ${otherAt} sport 5432`),
    ],
    [
      'a firewall between the standbys blocks etcd',
      /etcd cannot reach/,
      firewall(sync, `to ${otherAt} sport 2380`, `to ${otherAt} dport 2380`),
    ],
    [
      "the application host reaches only the primary's etcd",
      /would reach no member of etcd|member of etcd .*does not answer/,
      firewall('app1', `to ${syncAt} dport 2379`, `to ${otherAt} dport 2379`),
    ],
    [
      "a firewall between the standbys blocks pgcm's port",
      /8080/,
      firewall(sync, `to ${otherAt} dport 8080`),
    ],
    [
      'the password of the replication role is changed',
      /password authentication failed/,
      password(roles, 'replicator', "sed 's/.*://' /etc/pgcm/standby.pgpass | head -n 1"),
    ],
    [
      "a standby's password file is deleted",
      /no password supplied/,
      edited(other, '/etc/pgcm/standby.pgpass', 'rm $file'),
    ],
    [
      "a standby's password file is made readable for all",
      /password/,
      edited(other, '/etc/pgcm/standby.pgpass', 'chmod 644 $file'),
    ],
    [
      'the database is closed while its pool has connections',
      /ALLOW_CONNECTIONS false/,
      {
        make: [
          [
            'app1',
            "psql -Xq 'host=localhost port=6432 dbname=app user=app passfile=/etc/pgcm/app.pgpass' -c 'SELECT 1'",
          ],
          [primary, psql('ALTER DATABASE app ALLOW_CONNECTIONS false')],
        ],
        undo: [primary, sync].map((host) => [host, psql('ALTER DATABASE app ALLOW_CONNECTIONS true')]),
      },
    ],
    ["a standby's pg_hba.conf rejects the application", /refuse/, rule(sync, 'host app app all reject')],
    [
      "a standby's pg_hba.conf wants another kind of password",
      /asks for password/,
      rule(sync, 'host app app all password'),
    ],
    [
      "a standby's pg_hba.conf rejects replication",
      /replication/,
      rule(sync, 'host replication all all reject'),
    ],
    [
      'a standby gets a certificate from another CA',
      /certificate/,
      edited(
        sync,
        '/etc/pgcm/tls/postgres.crt',
        'openssl req -x509 -key /etc/pgcm/tls/postgres.key -subj /CN=other -out $file',
        RELOAD,
      ),
    ],
    [
      "the application host's CA file is deleted",
      /ca\.crt/,
      edited('app1', '/etc/pgcm/tls/ca.crt', 'rm $file'),
    ],
    [
      "PgBouncer's folder is given to root",
      /cannot write a file in \/etc\/pgbouncer/,
      pair(
        'app1',
        'stat -c %U:%G /etc/pgbouncer >/root/owner && chown root:root /etc/pgbouncer',
        'chown $(cat /root/owner) /etc/pgbouncer',
      ),
    ],
    [
      "PgBouncer's template gets an error",
      /template/,
      edited('app1', '/etc/pgbouncer/pgbouncer.ini.template', "echo '{{#if' >>$file"),
    ],
    [
      "PgBouncer's list of users is given to root",
      /userlist/,
      edited('app1', '/etc/pgbouncer/userlist.txt', 'chown root:root $file && chmod 600 $file'),
    ],
    [
      "a standby's state folder is made read-only",
      /cannot write a file in \/var\/lib\/pgcm/,
      pair(sync, 'chmod u-w /var/lib/pgcm', 'chmod u+w /var/lib/pgcm'),
    ],
    [
      "a file of a standby's database is deleted",
      /login to the database app fails/,
      pair(sync, `mv ${inApp('PG_VERSION')} /root/saved`, `mv /root/saved ${inApp('PG_VERSION')}`),
    ],
    [
      "a standby's postgresql.auto.conf is given to root",
      /auto\.conf/,
      pair(sync, `chown root ${DATA}/postgresql.auto.conf`, `chown postgres ${DATA}/postgresql.auto.conf`),
    ],
    ["a standby's configuration gets a syntax error", /syntax error/, setting(sync, 'work_mem 8 MB')],
    [
      'a standby is made read-only',
      /default_transaction_read_only/,
      setting(sync, 'default_transaction_read_only = on'),
    ],
    [
      'a standby loads a missing library at each login',
      /absent/,
      setting(sync, 'session_preload_libraries = absent'),
    ],
    [
      "a standby's TLS is turned off, but not reloaded",
      /ssl was edited/,
      {
        ...setting(sync, 'ssl = off'),
        make: edited(sync, '/etc/pgcm/postgresql.conf', 'echo "ssl = off" >>$file').make,
      },
    ],
    [
      'a standby would listen only on its own host after a restart',
      /listen_addresses would be/,
      setting(sync, "listen_addresses = 'localhost'"),
    ],
    ["a standby's TLS is turned off", /TLS|SSL/, setting(sync, 'ssl = off')],
    [
      "a standby's replay is delayed",
      /recovery_min_apply_delay/,
      setting(sync, "recovery_min_apply_delay = '1h'"),
    ],
    [
      'a standby gets a recovery_end_command that does not exist',
      /recovery_end_command/,
      setting(sync, "recovery_end_command = '/opt/none'"),
    ],
    [
      "a standby's replay is paused",
      /replay is paused|paused the replay/,
      pair(
        sync,
        psql('SELECT pg_wal_replay_pause()'),
        psql('SELECT pg_wal_replay_resume() WHERE pg_is_in_recovery()'),
      ),
    ],
    [
      'maintenance mode is forgotten',
      /maintenance/,
      pair(sync, 'pgcm maintenance on', 'pgcm maintenance off'),
    ],
    [
      "a standby's tablespace is not mounted",
      /tablespace archive/,
      pair(sync, `mount -t tmpfs none ${TABLESPACE}`, `umount ${TABLESPACE}`),
    ],
    [
      "the application host's disk is full",
      /ENOSPC/,
      pair(
        'app1',
        'cp -a /etc/pgbouncer /root/copy && mount -t tmpfs -o size=1M none /etc/pgbouncer && cp -a /root/copy/. /etc/pgbouncer && rm -r /root/copy && ! cat /dev/zero >/etc/pgbouncer/filler',
        'umount -l /etc/pgbouncer && systemctl restart pgcm-proxy',
      ),
    ],
    ['etcd is stopped on a standby', /member of etcd .*does not answer/, stopped(other, 'pgcm-etcd')],
    ['etcd hangs on a standby', /member of etcd .*does not answer/, frozen(sync, 'pgcm-etcd')],
    ['pgcm is stopped on a standby', /offline|8080/, stopped(sync, 'pgcm-supervise')],
    ['the proxy is stopped on the application host', /proxy app1/, stopped('app1', 'pgcm-proxy')],
    ['the proxy hangs on the application host', /proxy app1/, frozen('app1', 'pgcm-proxy')],
    ['pgcm is stopped on the primary', /offline|8080/, stopped(primary, 'pgcm-supervise')],
  ];
  return mistakes.map(([name, says, commands]) => ({ name, says, ...commands }));
}

export const preparation = psql(`CREATE TABLESPACE archive LOCATION '${TABLESPACE}'`);
