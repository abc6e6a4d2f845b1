/** Routine commands from PostgreSQL's manual that could disturb pgcm. See mistakes-routine.test.ts. */
import { TIMEOUTS } from './plain-server.js';

export interface Routine {
  readonly name: string;
  /**
   * A script for an `Administrator`, in an empty folder. `hold` waits while the test looks, or runs a second routine.
   * `$APP` connects as an application does. A database, role, slot or table of `app` whose name begins with `$NAME` is
   * dropped afterwards.
   */
  readonly run: string;
  readonly undo?: string;
  /** It stops the primary, so a failover is right. */
  readonly stops?: true;
  /** It runs on the synchronous standby, where it must succeed and disturb no writer. */
  readonly isOnStandby?: true;
  /** It would end or refuse any other command, also on a plain server. */
  readonly isAlone?: true;
  /** `hold` takes longer than pgcm waits before it replaces a primary. */
  readonly isLong?: true;
  /** What status must say during `hold`: a kind of problem, or `all is well`, which is the default. */
  readonly problems?: RegExp;
  /** What root must be able to run during `hold`. */
  readonly meanwhile?: string;
  /** The command may fail, unlike on a plain server. docs/postgresql-commands.md says so with these words. */
  readonly differs?: string;
}

type Details = Omit<Routine, 'name' | 'run'>;

const routine = (name: string, run: string, details: Details = {}): Routine => ({ name, run, ...details });

const sql = (...statements: readonly string[]): string =>
  `sql ${statements.map((one) => `"${one}"`).join(' ')}`;
const inApp = (...statements: readonly string[]): string => `PGDATABASE=app ${sql(...statements)}`;

const HOLD = String.raw`\! hold`;
const RELOAD = 'SELECT pg_reload_conf()';
const TABLE = 'CREATE TABLE $NAME AS SELECT * FROM filled';

const terminate = (condition: string): string =>
  `SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE pid <> pg_backend_pid() AND ${condition}`;

/** Most changes reach only new sessions. So pgcm must log in again, as it would after its next restart. */
const NEW_SESSIONS = terminate(
  `backend_type = 'client backend' AND usename <> 'app' AND application_name <> 'routine'`,
);

/** A change that lasts until it is undone. */
const change = (
  name: string,
  make: readonly string[],
  undo: readonly string[],
  details: Details = {},
): Routine =>
  routine(name, sql(...make, NEW_SESSIONS, HOLD), {
    undo: sql(...undo, terminate("usename = 'app'"), NEW_SESSIONS),
    ...details,
  });

/** @param scope such as `ROLE ALL` */
function defaults(scope: string, name: string, settings: readonly string[], details?: Details): Routine {
  const make = settings.map((one) => `ALTER ${scope} SET ${one}`);
  const undo = settings.map((one) => `ALTER ${scope} RESET ${one.replace(/ = .*/, '')}`);
  return change(`ALTER ${scope} SET ${name}`, [...make, RELOAD], [...undo, RELOAD], details);
}

/** The application and the administrator override the timeouts, so that no result depends on the machine's speed. */
const UNUSUAL = [
  ...TIMEOUTS.map((name) => `${name} = 400`),
  ...[
    'search_path = public, pg_catalog',
    'default_transaction_isolation = serializable',
    'default_transaction_deferrable = on',
  ],
  ...[
    'datestyle = german',
    'intervalstyle = iso_8601',
    "timezone = 'Asia/Kathmandu'",
    'client_encoding = latin1',
  ],
  ...[
    'bytea_output = escape',
    'extra_float_digits = -15',
    'standard_conforming_strings = off',
    'quote_all_identifiers = on',
  ],
  ...['client_min_messages = log', 'row_security = off', 'password_encryption = md5'],
];
const READ_ONLY = ['default_transaction_read_only = on'];

const configuration = [
  defaults('ROLE ALL', 'timeouts and formats', UNUSUAL, {
    meanwhile: 'pgcm backup now && pgcm backup verify && pgcm failover',
  }),
  defaults('SYSTEM', 'timeouts and formats', UNUSUAL),
  defaults('DATABASE postgres', 'timeouts and formats', UNUSUAL),
  defaults('SYSTEM', 'read-only', READ_ONLY, { problems: /read-only/ }),
  defaults('ROLE ALL', 'read-only', READ_ONLY, { problems: /read-only/ }),
  defaults('DATABASE postgres', 'read-only', READ_ONLY, { meanwhile: 'pgcm failover' }),
  defaults('DATABASE app', 'read-only', READ_ONLY),
  defaults('DATABASE app', 'role', ['role = app']),
  defaults(
    'ROLE ALL',
    'asynchronous commits, no statistics',
    ['synchronous_commit = off', 'track_activities = off', 'track_counts = off'],
    { meanwhile: 'pgcm failover' },
  ),
  defaults('SYSTEM', 'remote_apply, logging', [
    'synchronous_commit = remote_apply',
    "log_statement = 'all'",
    "log_line_prefix = ''",
  ]),
  routine('ALTER SYSTEM RESET ALL', sql('ALTER SYSTEM RESET ALL', RELOAD, HOLD)),
];

const logins = [
  change(
    'a connection limit for the application',
    ['ALTER ROLE app CONNECTION LIMIT 0'],
    ['ALTER ROLE app CONNECTION LIMIT -1'],
    { problems: /cannot-follow|all is well/ },
  ),
  change(
    'a connection limit for the database postgres',
    ['ALTER DATABASE postgres CONNECTION LIMIT 0'],
    ['ALTER DATABASE postgres CONNECTION LIMIT -1'],
    { problems: /clients-shut-out|all is well/ },
  ),
  change(
    'REVOKE CONNECT',
    ['REVOKE ALL ON DATABASE postgres, template1 FROM PUBLIC'],
    ['GRANT CONNECT, TEMP ON DATABASE postgres, template1 TO PUBLIC'],
  ),
  change(
    "the superuser's password expires",
    ["ALTER ROLE postgres PASSWORD 'old' VALID UNTIL 'yesterday'"],
    ["ALTER ROLE postgres PASSWORD NULL VALID UNTIL 'infinity'"],
  ),
  routine(
    'pg_hba.conf asks local users for a password',
    `cp $PGDATA/pg_hba.conf .; trap 'cp pg_hba.conf $PGDATA; pg_ctl reload' EXIT
     sed -i '1i local all all scram-sha-256' $PGDATA/pg_hba.conf; pg_ctl reload; hold`,
    { isAlone: true, problems: /logins-fail/ },
  ),
  routine(
    'createuser, REASSIGN OWNED and dropuser',
    `createuser $NAME; ${inApp(TABLE, 'ALTER TABLE $NAME OWNER TO $NAME', 'REASSIGN OWNED BY $NAME TO app', 'DROP OWNED BY $NAME')}; dropuser $NAME`,
  ),
  routine(
    'a new role logs in at once',
    `${sql("SET password_encryption = 'scram-sha-256'", "CREATE ROLE $NAME LOGIN PASSWORD '$PGPASSWORD'")}; psql "$APP user=$NAME" -c ''`,
    { differs: 'a new role' },
  ),
];

const repeated = (statement: string): string => `for _ in {1..8}; do ${sql(statement)}; sleep 0.2; done`;

const signals = [
  routine('pg_terminate_backend of everything', repeated(terminate('true')), { isAlone: true }),
  routine('pg_terminate_backend in the database postgres', repeated(NEW_SESSIONS)),
  routine(
    'pg_terminate_backend of the walsenders',
    repeated(terminate("backend_type = 'walsender' AND application_name <> 'routine'")),
  ),
  routine(
    'pg_cancel_backend in the database postgres',
    repeated(NEW_SESSIONS.replace('terminate', 'cancel')),
  ),
];

const USED = `createdb --owner app $NAME; psql "$APP dbname=$NAME" -c 'SELECT 1'`;

const databases = [
  routine(
    'createdb, TEMPLATE, RENAME and dropdb',
    `createdb -T template0 -E EUC_KR --locale C $NAME; hold; createdb -T $NAME -S file_copy $NAME"b"; dropdb $NAME
     ${sql('ALTER DATABASE ${NAME}b RENAME TO $NAME')}; dropdb $NAME`,
  ),
  routine(
    'TEMPLATE, RENAME and dropdb after the last client',
    `${USED}; createdb -T $NAME $NAME"b"; ${sql('ALTER DATABASE $NAME RENAME TO ${NAME}c')}; dropdb $NAME"c"`,
    { differs: 'after the last pooled client has left' },
  ),
  routine('dropdb --force after the last client', `${USED}; dropdb --force $NAME; hold`),
  routine('the database postgres as a template', 'createdb --maintenance-db template1 -T postgres $NAME', {
    differs: '`TEMPLATE` for the database `postgres`',
    isAlone: true,
  }),
  routine(
    'the database postgres is closed',
    `PGDATABASE=template1; export PGDATABASE; trap '${sql('ALTER DATABASE postgres ALLOW_CONNECTIONS true')}' EXIT
     ${sql('ALTER DATABASE postgres ALLOW_CONNECTIONS false', NEW_SESSIONS, HOLD)}`,
    { isAlone: true, isLong: true, problems: /logins-fail/ },
  ),
  routine(
    'template1 is made anew',
    sql(
      'ALTER DATABASE template1 IS_TEMPLATE false',
      'DROP DATABASE template1',
      'CREATE DATABASE template1 TEMPLATE template0 IS_TEMPLATE true',
    ),
  ),
  routine(
    'a database moves to a tablespace',
    sql(
      "CREATE TABLESPACE $NAME LOCATION '$HOME/space'",
      'CREATE DATABASE $NAME',
      'ALTER DATABASE $NAME SET TABLESPACE $NAME',
      HOLD,
    ),
    { undo: sql('DROP DATABASE IF EXISTS $NAME', 'DROP TABLESPACE IF EXISTS $NAME') },
  ),
  routine(
    'collations are imported and refreshed',
    inApp("SELECT pg_import_system_collations('pg_catalog')", 'ALTER DATABASE app REFRESH COLLATION VERSION'),
  ),
];

const maintenance = [
  routine('vacuumdb --full', 'vacuumdb --full postgres'),
  routine(
    'vacuumdb --freeze, clusterdb and vacuumlo',
    'vacuumdb --all --freeze --analyze --jobs 2; clusterdb --all; vacuumlo app',
  ),
  routine('reindexdb --system', 'reindexdb --system postgres; reindexdb --system app'),
  routine('reindexdb --concurrently', 'reindexdb --concurrently app'),
  routine(
    'CREATE INDEX CONCURRENTLY in the database postgres',
    sql('CREATE TABLE $NAME (id int)', 'CREATE INDEX CONCURRENTLY ON $NAME (id)', 'DROP TABLE $NAME'),
  ),
  routine('pg_amcheck', 'pg_amcheck --install-missing --parent-check --heapallindexed postgres'),
  routine(
    'pgbench',
    'createdb $NAME; pgbench --initialize --quiet $NAME; pgbench --connect --client 8 --time 2 $NAME',
  ),
  routine('an open migration', inApp(TABLE, 'BEGIN', 'ALTER TABLE $NAME ADD more int', HOLD, 'COMMIT')),
  routine(
    'a prepared transaction',
    inApp('BEGIN', TABLE, "PREPARE TRANSACTION '$NAME'", HOLD, "COMMIT PREPARED '$NAME'"),
  ),
  routine(
    'statistics are reset',
    sql('SELECT pg_stat_reset()', "SELECT pg_stat_reset_shared(unnest('{archiver,bgwriter,wal}'::text[]))"),
  ),
  routine(
    'checkpoints and WAL switches',
    sql(
      'CHECKPOINT',
      "SELECT pg_create_restore_point('$NAME'), pg_switch_wal() FROM generate_series(1, 3)",
      'CHECKPOINT',
    ),
  ),
];

/** The program has begun, and waits for its reader. */
const SLOWLY = '{ head -c 100000 >/dev/null; hold; wc -c; }';
const BASE_BACKUP = 'pg_basebackup --checkpoint fast -D copy; pg_verifybackup copy';
const receiving = (program: string, wait = 'hold'): string =>
  `${program} --no-loop & ${wait}; kill -INT $!; wait $!`;

const backups = [
  routine('pg_dump', `pg_dump app | ${SLOWLY}`),
  routine(
    'pg_restore --jobs',
    'pg_dump -Fd --jobs 2 -f dump app; createdb $NAME; pg_restore --jobs 2 -d $NAME dump',
  ),
  routine('pg_dumpall, and its roles are restored', 'pg_dumpall >dump; pg_dumpall --roles-only | psql -Xq'),
  routine(
    'pg_restore --clean of the database postgres',
    'pg_dump -Fc -f dump postgres; pg_restore --clean -d postgres dump',
  ),
  routine('pg_basebackup and pg_verifybackup', BASE_BACKUP),
  routine('pg_basebackup into a slow pipe', `pg_basebackup --checkpoint fast -Ft -X fetch -D - | ${SLOWLY}`),
  routine(
    'a base backup starts as a server of its own',
    `pg_basebackup --checkpoint fast -D copy; export PGDATA=$PWD/copy PGPORT=5440; trap 'pg_ctl stop -m immediate' EXIT
     pg_ctl start --log log -o '-p 5440 -c archive_mode=off -c shared_buffers=16MB'; timeout 3 psql -Xc 'CREATE TABLE own ()'`,
    { differs: 'starting a base backup', isAlone: true },
  ),
  routine(
    'pg_backup_start',
    sql("SELECT pg_backup_start('$NAME', true)", HOLD, 'SELECT lsn FROM pg_backup_stop()'),
  ),
];

const replication = [
  routine(
    'pg_receivewal',
    `pg_receivewal --create-slot --slot $NAME; ${receiving('pg_receivewal --synchronous --slot $NAME -D .')}`,
  ),
  routine(
    'pg_receivewal stalls',
    receiving('pg_receivewal -D .', 'sleep 0.5; kill -STOP $!; sleep 6; kill -CONT $!; sleep 0.5'),
    { differs: 'a receiver that stalls', isAlone: true },
  ),
  routine(
    'pg_recvlogical',
    `pg_recvlogical -d app --create-slot --slot $NAME; ${receiving('pg_recvlogical -d app --start --slot $NAME -f changes')}`,
  ),
  routine(
    'a subscription',
    `createdb $NAME; ${inApp('CREATE PUBLICATION $NAME FOR TABLE filled', "SELECT pg_create_logical_replication_slot('$NAME', 'pgoutput')")}
     export PGDATABASE=$NAME
     ${sql('CREATE TABLE filled (id int, words text)', "CREATE SUBSCRIPTION $NAME CONNECTION 'dbname=app' PUBLICATION $NAME WITH (create_slot = false)", HOLD)}
     until [ "$(${sql('SELECT srsubstate FROM pg_subscription_rel')})" = r ]; do sleep 0.2; done`,
    {
      undo: `PGDATABASE=$NAME ${sql('DROP SUBSCRIPTION $NAME')}; ${inApp('DROP PUBLICATION $NAME')}`,
      isAlone: true,
    },
  ),
];

const standbys = [
  routine('pg_dump on a standby', `pg_dump app | ${SLOWLY}`),
  routine('pg_basebackup of a standby', BASE_BACKUP),
  routine(
    'unused slots are dropped on a standby',
    sql('SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE NOT active'),
  ),
  routine('ALTER SYSTEM RESET ALL on a standby', sql('ALTER SYSTEM RESET ALL', RELOAD, HOLD)),
  routine('pg_ctl stop -m smart on a standby', 'pg_ctl stop -m smart -t 20'),
  routine('pg_ctl restart on a standby', 'pg_ctl restart -t 20 --log ~/server.log', {
    differs: '`pg_ctl restart` can report a failure',
  }),
  routine('pg_ctl promote', 'pg_ctl promote -t 20'),
].map((one): Routine => ({ ...one, isOnStandby: true, isAlone: true }));

const stops = [
  ...['smart', 'fast', 'immediate'].map((mode) =>
    routine(`pg_ctl stop -m ${mode}`, `pg_ctl stop -m ${mode} -t 20`),
  ),
  routine('pg_ctl restart', 'pg_ctl restart -t 20 --log ~/server.log', {
    differs: '`pg_ctl restart` can report a failure',
  }),
  routine(
    'pg_ctl kill KILL of a backend',
    sql('SELECT pg_backend_pid()', String.raw`\! pg_ctl kill KILL \$(cat pid)`) + ' >pid',
  ),
].map((one): Routine => ({ ...one, stops: true, isAlone: true }));

const programs = [
  routine(
    'pg_ctl reload, logrotate and status',
    'pg_ctl reload; pg_ctl logrotate; pg_ctl status; pg_isready; pg_controldata',
  ),
];

export const routines: readonly Routine[] = [
  configuration,
  logins,
  signals,
  databases,
  maintenance,
  backups,
  replication,
  programs,
  standbys,
  stops,
].flat();

export const holds = ({ run }: Routine): boolean => /\bhold\b/.test(run);
