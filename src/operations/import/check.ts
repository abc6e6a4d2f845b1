import { statfs } from 'node:fs/promises';
import { describeError } from '../../domain/errors.js';
import { IMPORTED_NAME, isImporting, type ImportState } from '../../domain/operations/import.js';
import { roundedSize } from '../../util/text/sizes.js';
import { CLIENTS, DATABASE_RIGHTS } from './connect-rights.js';
import { databaseIn, propertiesOf } from './databases.js';
import { rolesOf } from './roles.js';
import { FUNCTIONS, NO_IDENTITY, RELATIONS, renumberedTypes, TABLES, typesWarning } from './schema.js';
import { ident, literal, OWN, some, type ImportServer } from './servers.js';
import { namesIn, proxyObstacles, type ImportTask } from './task.js';

export interface ImportCheck {
  readonly databases: readonly string[];
  readonly obstacles: string[];
  readonly notes: string[];
}

/** A query for names, what is wrong with them, and the remedy. */
type Rule = readonly [sql: string, text: string, remedy: string];

const tables = (condition: string): string =>
  `SELECT oid::regclass::text FROM ${TABLES} c WHERE ${condition} ORDER BY 1`;

const obstacleRules = (user: string): readonly Rule[] => [
  [
    `SELECT owner::regrole::text FROM (SELECT relowner FROM ${RELATIONS} c UNION SELECT datdba FROM pg_database
     WHERE datname = current_database()) o (owner) WHERE NOT pg_has_role(owner, 'USAGE')`,
    `${user} lacks the privileges of these owners`,
    `For each, run: GRANT OWNER TO ${user}`,
  ],
  [
    tables(NO_IDENTITY),
    'publishing these tables would break their updates and deletes, because they have no replica identity',
    'Add a primary key that is not deferrable, or run: ALTER TABLE NAME REPLICA IDENTITY FULL',
  ],
  [
    tables(`EXISTS (SELECT FROM pg_attribute WHERE attrelid = c.oid AND attgenerated <> '' AND (relreplident = 'f'
      OR attnum IN (SELECT unnest(indkey::int2[]) FROM pg_index WHERE indexrelid = pg_get_replica_identity_index(c.oid))))`),
    'the replica identity of these tables has a generated column',
    'Use a key without one',
  ],
  [tables(`relpersistence = 'u'`), 'unlogged tables are not replicated', 'Run: ALTER TABLE NAME SET LOGGED'],
  [
    tables('row_security_active(oid)'),
    'row-level security hides rows of these tables',
    `Run: ALTER ROLE ${user} BYPASSRLS`,
  ],
  [
    tables(`oid IN (SELECT tgrelid FROM pg_trigger WHERE tgenabled IN ('A', 'R'))`),
    'triggers of these tables would fire again for replicated rows',
    'Run: ALTER TABLE NAME ENABLE TRIGGER USER',
  ],
  [
    `SELECT count(*) || ' in all' FROM pg_largeobject_metadata HAVING count(*) > 0`,
    'large objects are not replicated',
    'Move them into bytea columns',
  ],
  [
    `SELECT subname FROM pg_subscription JOIN pg_database d ON d.oid = subdbid WHERE datname = current_database() AND subenabled`,
    'these subscriptions would go on writing after the switch',
    'Disable them, and create them in the cluster afterwards',
  ],
  [
    `SELECT role FROM ${DATABASE_RIGHTS} r WHERE privilege_type = 'CONNECT' AND is_grantable`,
    'these roles can admit others',
    'Run: REVOKE GRANT OPTION FOR CONNECT ON DATABASE NAME FROM ROLE',
  ],
];

const NOTE_RULES: readonly Rule[] = [
  [
    `SELECT c.oid::regclass::text FROM pg_class c JOIN pg_depend ON classid = c.tableoid AND objid = c.oid AND deptype = 'e'
     WHERE relkind = 'r' AND c.oid NOT IN (SELECT unnest(extconfig) FROM pg_extension) ORDER BY 1`,
    'these tables belong to extensions, so their rows are neither copied nor compared',
    'If you have data in one, run: ALTER EXTENSION NAME DROP TABLE NAME',
  ],
  [
    `SELECT pubname FROM pg_publication WHERE pubname <> '${OWN}'`,
    'publications are not copied',
    'Create them after the switch',
  ],
  [
    `SELECT oid::regprocedure::text FROM ${FUNCTIONS} p WHERE prosecdef
     AND proowner IN (SELECT oid FROM pg_roles WHERE rolname = 'postgres' AND NOT rolsuper)`,
    'these functions run as postgres, which is a superuser in the cluster',
    'Give them another owner',
  ],
];

const about = (names: readonly string[], text: string, remedy: string): readonly string[] =>
  names.length === 0 ? [] : [`${text}: ${some(names)}. ${remedy}`];

const errorOf = (work: Promise<unknown>): Promise<string> => work.then(() => '', describeError);

/** Changes nothing. @param state an earlier import that has not ended */
export async function checkImport(task: ImportTask, state: ImportState | undefined): Promise<ImportCheck> {
  const { source, cluster, access } = task;
  const obstacles = [...access.obstacles, ...(await proxyObstacles(task))];
  const databases =
    access.databases.length > 0
      ? access.databases
      : state
        ? namesIn(state)
        : await allDatabases(source, obstacles);
  const found: ImportCheck = { databases, obstacles, notes: [] };
  const [first = 'postgres'] = databases;
  const [theirs, ours] = [await source.version(first), await cluster.version('postgres')];
  const unusable = databases.filter(
    (name) => !IMPORTED_NAME.test(name) || /^(postgres|pgbouncer|template[01])$/.test(name),
  );
  const fatal = [
    ...about(
      unusable,
      'the names of these databases are reserved, or have other characters than a-z, A-Z, 0-9, "_", "." and "-"',
      'Rename them, or name the others after the URI',
    ),
    ...(databases.length === 0 ? ['the source has no database to import'] : []),
    ...(theirs < 14 ? [`the source runs PostgreSQL ${theirs}. Upgrade it to 14 or later`] : []),
  ];
  obstacles.push(...fatal);
  if (fatal.length > 0) return found;
  if (theirs > ours)
    obstacles.push(
      `the source runs PostgreSQL ${theirs}, and the cluster only ${ours}. Run: pgcm upgrade --to ${theirs}`,
    );
  await checkServers(task, found, isImporting(state));
  await checkRoles(task, found);
  for (const name of databases)
    await checkDatabase(task, name, found, isImporting(state)).catch((error: unknown) =>
      obstacles.push(describeError(error)),
    );
  return found;
}

async function allDatabases(source: ImportServer, obstacles: string[]): Promise<readonly string[]> {
  if (await source.has('postgres', `${TABLES} c`))
    obstacles.push(
      'the database postgres has tables, but the cluster needs that name. Move them, or name the other databases after the URI',
    );
  return source.list(
    'postgres',
    `SELECT datname FROM pg_database WHERE datallowconn AND NOT datistemplate AND datname <> 'postgres' ORDER BY 1`,
  );
}

interface Capacity {
  readonly isLogical: boolean;
  readonly isStandby: boolean;
  readonly canSubscribe: boolean;
  readonly canSignal: boolean;
  readonly keepsAllWal: boolean;
  readonly zone: string;
  /** How many more databases it can send, and receive. */
  readonly sends: number;
  readonly receives: number;
}

const CAPACITY = `
  SELECT current_setting('wal_level') = 'logical' AS "isLogical", pg_is_in_recovery() AS "isStandby",
    current_setting('is_superuser')::bool OR pg_has_role(to_regrole('pg_create_subscription'), 'USAGE') IS TRUE AS "canSubscribe",
    pg_has_role('pg_signal_backend', 'USAGE') AS "canSignal", current_setting('max_slot_wal_keep_size') = '-1' AS "keepsAllWal",
    (SELECT regexp_replace(reset_val, '^(Etc/)?(UTC|GMT)$', 'UTC') FROM pg_settings WHERE name = 'TimeZone') AS zone,
    least(current_setting('max_replication_slots')::int, current_setting('max_wal_senders')::int)
      - (SELECT count(*)::int FROM pg_replication_slots WHERE slot_name !~ '^${OWN}') AS sends,
    least(current_setting('max_logical_replication_workers')::int, current_setting('max_worker_processes')::int - 1,
          coalesce(current_setting('max_active_replication_origins', true), current_setting('max_replication_slots'))::int)
      - (SELECT count(subname)::int FROM pg_subscription WHERE subname <> '${OWN}') AS receives`;

const SENDERS = 'max_replication_slots and max_wal_senders';
const WORKERS = 'max_logical_replication_workers and max_worker_processes';

const capacitiesOf = async (
  { source, cluster }: ImportTask,
  database: string,
): Promise<readonly Capacity[]> => [
  ...(await source.rows<Capacity>(database, CAPACITY)),
  ...(await cluster.rows<Capacity>('postgres', CAPACITY)),
];

/** Notes in a check, and reasons to refuse a switch. */
export async function wayBackObstacles(
  task: ImportTask,
  databases: readonly string[],
): Promise<readonly string[]> {
  const [theirs, ours] = await capacitiesOf(task, databases[0] ?? '');
  if (theirs === undefined || ours === undefined) return [];
  const oneWay = 'there will be no way back, so the switch needs --one-way';
  return [
    !theirs.canSubscribe &&
      `${oneWay}: ${ident(task.access.source.user)} may not create subscriptions. That needs pg_create_subscription, or a superuser before PostgreSQL 16`,
    !ours.isLogical && `${oneWay}, unless you run: pgcm config set wal_level=logical --restart`,
    ours.sends < databases.length && `${oneWay}, unless you raise ${SENDERS} in the cluster`,
    theirs.receives < databases.length && `${oneWay}, unless you raise ${WORKERS} on the source`,
  ].filter((text) => text !== false);
}

async function checkServers(
  task: ImportTask,
  { databases, obstacles, notes }: ImportCheck,
  hasBegun: boolean,
): Promise<void> {
  const { source, access, addresses, options } = task;
  const [[first = ''], count, user] = [databases, databases.length, ident(access.source.user)];
  const [theirs, ours] = await capacitiesOf(task, first);
  if (theirs === undefined || ours === undefined) return;
  const refusal = await errorOf(source.command(first, 'IDENTIFY_SYSTEM'));
  const sizes = `SELECT sum(pg_database_size(oid)) FROM pg_database WHERE datname = ANY ($1) AND has_database_privilege(oid, 'CONNECT')`;
  const size = Number(await source.value(first, sizes, databases));
  const { bavail, bsize } = await statfs(options.dataDirectory);
  const add = (list: string[], ...texts: readonly (string | false)[]): unknown =>
    list.push(...texts.filter((text) => text !== false));
  add(
    obstacles,
    addresses.includes(access.source.host) &&
      'the source has the address of a member. Use its host name in the URI',
    theirs.isStandby && 'the source is a standby. Name its primary in the URI',
    !theirs.isLogical && 'the source needs wal_level = logical. Set that, and restart it',
    refusal !== '' && `replication is refused by ${refusal}. Run there: ALTER ROLE ${user} REPLICATION`,
    theirs.sends < count && `the source has too few free slots. Raise ${SENDERS} by ${count - theirs.sends}`,
    ours.receives < count &&
      `the cluster has too few workers. With pgcm config set, raise ${WORKERS} by ${count - ours.receives}`,
    !hasBegun &&
      size > bavail * bsize &&
      `the databases take ${roundedSize(size)}, but ${options.member} has only ${roundedSize(bavail * bsize)} free. Enlarge the disks`,
  );
  add(
    notes,
    ...(await wayBackObstacles(task, databases)),
    !theirs.canSignal &&
      `a switch can end only the sessions of roles that ${user} is a member of. For the others, run: GRANT pg_signal_backend TO ${user}`,
    theirs.keepsAllWal &&
      "the source keeps WAL for the import without a limit. pgcm status warns of that, but only max_slot_wal_keep_size protects the source's disk",
    theirs.zone !== ours.zone &&
      `the source has the time zone ${theirs.zone}, and the cluster ${ours.zone}. pgcm copies no settings of the server`,
    access.source.tls !== 'verify-full' &&
      `PgBouncer has one TLS mode for all servers. While it sends clients to the source, it checks the members' certificates no better than sslmode=${access.source.tls} does`,
  );
}

async function checkRoles(task: ImportTask, { databases, obstacles, notes }: ImportCheck): Promise<void> {
  const [{ source }, [first = '']] = [task, databases];
  const roles = await rolesOf(task, databases);
  const where = (holds: (role: (typeof roles)[number]) => boolean): readonly string[] =>
    roles.filter(holds).map(({ name }) => name);
  const connected = await source.list(
    first,
    `SELECT DISTINCT usename FROM ${CLIENTS.replace('current_database()', 'ANY ($1)')}`,
    databases,
  );
  const ordinary = where(({ canLogin, isSuperuser }) => canLogin && !isSuperuser);
  const unknown = where(
    ({ name, hash }) => ordinary.includes(name) && hash === undefined && !task.access.rejected.includes(name),
  );
  const members = await source.list(
    first,
    `SELECT rolname FROM pg_roles WHERE rolcanlogin AND NOT rolsuper AND rolname <> current_user AND pg_has_role(oid, current_user, 'USAGE')`,
  );
  const [give, another] = [
    'Add them to --passwords-file',
    'Give the applications ordinary roles, and the import one of its own',
  ];
  const special = (names: readonly string[]): readonly string[] =>
    names.filter((name) => !ordinary.includes(name));
  obstacles.push(
    ...about(
      unknown.filter((name) => connected.includes(name)),
      'these roles are connected to the source, and pgcm lacks their passwords',
      give,
    ),
    ...about(
      [...special(task.access.hashes.map(([name]) => name)), ...members],
      'pgcm cannot move the clients of these roles, or shut them out of the source',
      another,
    ),
    ...about(
      where((one) => one.hasOtherHash && one.inCluster === 'used'),
      'these roles are in use in the cluster, with another password hash',
      'Rename them on one side',
    ),
  );
  notes.push(
    ...about(special(connected), 'these roles are connected, but pgcm cannot move their clients', another),
    ...about(
      unknown.filter((name) => !connected.includes(name)),
      'these roles get no password',
      `${give}, if they need one`,
    ),
    ...about(
      where((one) => one.hasOtherHash && one.inCluster === 'unused'),
      'these roles exist in the cluster',
      'They get their passwords from the source',
    ),
    ...about(
      where(({ isSuperuser, canLogin }) => isSuperuser && canLogin),
      'these roles are superusers on the source',
      'They become ordinary roles',
    ),
  );
}

async function checkDatabase(
  { source, cluster }: ImportTask,
  name: string,
  found: ImportCheck,
  hasBegun: boolean,
): Promise<void> {
  const tell = (list: string[], ...texts: readonly string[]): unknown =>
    list.push(...texts.map((text) => `database ${name}: ${text}`));
  const { obstacles, notes } = found;
  for (const [sql, ...texts] of obstacleRules(ident(source.login.user)))
    tell(obstacles, ...about(await source.list(name, sql), ...texts));
  for (const [sql, ...texts] of NOTE_RULES) tell(notes, ...about(await source.list(name, sql), ...texts));

  const keyless = tables(
    `relreplident = 'f' AND NOT EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indisprimary AND indimmediate)`,
  );
  for (const table of await source.list(name, keyless)) {
    const error = await errorOf(source.rows(name, `EXPLAIN SELECT DISTINCT * FROM ONLY ${table}`));
    if (error !== '')
      obstacles.push(`${error}. So replication cannot find the rows of ${table}. Add a primary key`);
  }

  const available = await cluster.list('postgres', 'SELECT name FROM pg_available_extensions');
  const missing = await source.list(
    name,
    'SELECT extname FROM pg_extension WHERE extname <> ALL ($1)',
    available,
  );
  tell(obstacles, ...about(missing, 'the cluster lacks these extensions', 'Install them on every member'));

  const { datcollate = '', datctype = '' } = await propertiesOf(source, name);
  for (const locale of new Set([datcollate, datctype]))
    if (
      (await errorOf(cluster.rows('postgres', `SELECT set_config('lc_time', ${literal(locale)}, true)`))) !==
      ''
    )
      tell(
        obstacles,
        `the cluster lacks the locale ${locale}. Add it on every member with dpkg-reconfigure locales, and run: pgcm restart`,
      );

  const present = await databaseIn(cluster, name);
  if (present === 'used' || present === 'opened' || (present === 'copy' && !hasBegun))
    tell(obstacles, 'the cluster has a database of this name, with contents. Rename or drop it');
  if (present === 'empty') tell(notes, "the cluster's empty database of this name is replaced");
  if (!hasBegun && (await source.has(name, `pg_namespace WHERE nspname = '${OWN}'`)))
    tell(
      obstacles,
      `the source has the schema ${OWN} of another import. End that import, or drop its schema, publication and slot`,
    );
  const types = await renumberedTypes(source, name);
  if (types.length > 0) notes.push(typesWarning(name, types));
}
