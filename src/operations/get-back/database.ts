import { pid } from 'node:process';
import { escapeIdentifier as ident, escapeLiteral as literal } from 'pg';
import type { LinkedEntry } from '../../adapters/postgres/import/dump-output.js';
import { findProcess } from '../../adapters/postgres/process/processes.js';
import { readDefinitions } from '../../adapters/postgres/transfer/definitions.js';
import type { TransferSession } from '../../adapters/postgres/transfer/session.js';
import { describeError, hasCode, PgcmError } from '../../domain/errors.js';
import type { Milliseconds } from '../../domain/time.js';
import { build, sumOf, type Built } from './build.js';
import {
  openCluster,
  openOld,
  quoted,
  unusedName,
  type GetBackJob,
  type Omission,
  type Returned,
} from './job.js';
import { takeOverDatabase } from './present-rights.js';
import { OF_USERS, relationsOf } from './relations.js';
import { reviveRoles } from './rights.js';

/** Builds a database under a name of its own, closed to all but superusers. One commit then gives it its name and its owner. */

const UNFINISHED = 'pgcm_restoring_';

/** The error that has led to the clean-up must get out, even if the server hangs. */
const CLEAN_UP_LIMIT: Milliseconds = 120_000;

const dropping = (name: string): string => `DROP DATABASE IF EXISTS ${name} WITH (FORCE)`;

const disconnecting = (...names: readonly string[]): string =>
  `SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE datname IN (${names.map((name) => literal(name)).join(', ')})`;

/** Drops what a killed command has left. */
export async function dropUnfinished(cluster: TransferSession): Promise<void> {
  const names = await cluster.list(
    `SELECT datname FROM pg_database WHERE datname ~ '^${UNFINISHED}[0-9]+$' AND datconnlimit IN (0, -2) AND pg_get_userbyid(datdba) = current_user`,
  );
  for (const name of names) {
    const maker = Number(name.slice(UNFINISHED.length));
    if (maker === pid || findProcess(maker) === undefined) await cluster.run(dropping(name));
  }
}

const ROLES = `SELECT pg_get_userbyid(refobjid) FROM pg_shdepend, pg_database d WHERE datname = $1
    AND refclassid = 'pg_authid'::regclass AND (dbid = d.oid OR (classid, objid) = (d.tableoid, d.oid))
  UNION SELECT pg_get_userbyid(setrole) FROM pg_db_role_setting JOIN pg_database d ON d.oid = setdatabase WHERE datname = $1 AND setrole <> 0`;

const PROPERTIES = 'DATABASE PROPERTIES';

export async function getDatabaseBack(job: GetBackJob): Promise<Returned> {
  const name = `${UNFINISHED}${pid}`;
  job.onProgress('reading the definitions');
  const { limit, roles } = await renameOld(job, name);
  const all = await readDefinitions(job.old, name, true, job.signal);
  const creation = all.find(({ type }) => type === 'DATABASE');
  if (creation === undefined) throw new PgcmError('invalid-answer', 'pg_dump has not described the database');
  const isProperty = (entry: LinkedEntry): boolean =>
    entry.type === PROPERTIES || entry.dependencies.includes(creation.id);
  // pg_dump writes CREATE DATABASE in one line, and the owner in the next.
  const [create = '', ...ownership] = creation.sql.split(';\n');
  using cluster = await openCluster(job);
  const revived = await cluster.atomically(() => reviveRoles(cluster, roles));
  try {
    await cluster.run(`${create} CONNECTION LIMIT 0`);
    const built = await fill(
      job,
      name,
      all.filter((entry) => entry !== creation && !isProperty(entry)),
    );
    const properties = [ownership.join(';\n'), ...all.filter(isProperty).map(({ sql }) => sql)];
    // A superuser's session, such as that of a monitor, would make the RENAME fail.
    await cluster.run(`ALTER DATABASE ${name} ALLOW_CONNECTIONS false`);
    await cluster.run(disconnecting(name));
    const { database, swap, omissions } = await cluster.atomically(() =>
      publish(cluster, [name, job.database], properties, limit),
    );
    return {
      database,
      swap,
      tables: [],
      rows: sumOf(built.rows.values()),
      omissions: [...revived, ...built.omissions, ...omissions],
    };
  } catch (error) {
    if (!hasCode(error, 'in-doubt')) await cleanUp(job, name, revived, error);
    throw error;
  }
}

/** So the dump has the name under which the database is built. */
async function renameOld(
  job: GetBackJob,
  name: string,
): Promise<{ readonly limit: number; readonly roles: readonly string[] }> {
  const { database } = job.old.local;
  using old = await openOld(job, job.database === database ? 'template1' : database);
  const [limit = -1] = await old.list<number>(
    'SELECT datconnlimit FROM pg_database WHERE datname = $1',
    job.database,
  );
  await old.run(`ALTER DATABASE ${ident(job.database)} RENAME TO ${name}`);
  return { limit, roles: await old.list(ROLES, name) };
}

/** An extension makes its own tables, but has the rows of some of them dumped. */
const RELATIONS = `SELECT oid FROM pg_class c WHERE oid IN (SELECT unnest(extconfig) FROM pg_extension)
  OR ${OF_USERS} AND NOT EXISTS (SELECT FROM pg_depend WHERE (classid, objid, deptype) = (c.tableoid, c.oid, 'e'))`;

async function fill(job: GetBackJob, name: string, entries: readonly LinkedEntry[]): Promise<Built> {
  using old = await openOld(job, name);
  using cluster = await openCluster(job, name);
  // The last commit waits for the standbys, and so for all of these. A user mapping has a password.
  await cluster.run(
    'SET synchronous_commit = local; SET log_statement = none; SET log_min_error_statement = panic',
  );
  await createLargeObjects(old, cluster);
  const relations = await relationsOf(old, await old.list<number>(RELATIONS));
  const contents = await relationsOf(old, await old.list<number>(`SELECT 'pg_largeobject'::regclass::oid`));
  const { rows, omissions } = await build(job, old, cluster, {
    entries,
    relations: [...relations, ...contents.map((one) => ({ ...one, filter: '' }))],
    made: [],
    oids: null,
  });
  const subscriptions = await old.list(
    'SELECT subname FROM pg_subscription JOIN pg_database d ON d.oid = subdbid WHERE datname = current_database()',
  );
  return {
    rows: new Map([...rows].filter(([oid]) => contents.every((one) => one.oid !== oid))),
    omissions: [...omissions, ...subscriptions.map((object) => ({ code: 'subscription', object }) as const)],
  };
}

const LARGE_OBJECTS = `
  SELECT oid, format('SELECT lo_create(%1$s); ALTER LARGE OBJECT %1$s OWNER TO %2$s; COMMENT ON LARGE OBJECT %1$s IS %3$L; %4$s',
    oid, lomowner::regrole, obj_description(oid, 'pg_largeobject'),
    (SELECT string_agg(format('GRANT %s ON LARGE OBJECT %s TO %s%s', privilege_type, oid,
       CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END, CASE WHEN is_grantable THEN ' WITH GRANT OPTION' END), ';')
     FROM aclexplode(lomacl))) AS sql
  FROM (SELECT * FROM pg_largeobject_metadata WHERE oid > $1 ORDER BY oid LIMIT 500) page ORDER BY oid`;

/** A dump of the schema lacks them. Their contents are the rows of pg_largeobject. */
async function createLargeObjects(old: TransferSession, cluster: TransferSession): Promise<void> {
  for (let after: number | undefined = 0; after !== undefined;) {
    const page: readonly { oid: number; sql: string }[] = await old.rows(LARGE_OBJECTS, after);
    await cluster.run(page.map(({ sql }) => sql).join(';'));
    after = page.at(-1)?.oid;
  }
}

const STAYING = `SELECT 'subscription ' || quote_ident(subname) FROM pg_subscription JOIN pg_database d ON d.oid = subdbid WHERE datname = $1
  UNION ALL SELECT 'replication slot ' || slot_name FROM pg_replication_slots WHERE database = $1 ORDER BY 1`;

/**
 * A copy stays closed: the access rules of the original do not know its name. The properties include pgcm's note of the old
 * connection limit. So pgcm leaves the limit 0 alone, and knows the old limit as its own.
 */
async function publish(
  cluster: TransferSession,
  [built, wanted]: readonly [string, string],
  properties: readonly string[],
  limit: number,
): Promise<Pick<Returned, 'database' | 'swap' | 'omissions'>> {
  for (const sql of properties) await cluster.run(sql);
  const taken = new Set(await cluster.list('SELECT datname FROM pg_database'));
  const database = taken.has(wanted) ? unusedName(wanted, 'restored', taken) : wanted;
  await cluster.run(`ALTER DATABASE ${built} ALLOW_CONNECTIONS true CONNECTION LIMIT ${database === wanted ? limit : 0};
    ALTER DATABASE ${built} RENAME TO ${ident(database)}`);
  if (database === wanted) return { database, swap: [], omissions: [] };
  // Its former owner could open it.
  await takeOverDatabase(cluster, [database, wanted]);
  const staying = await cluster.list(STAYING, wanted);
  const [present, copy, replaced] = await Array.fromAsync(
    [wanted, database, unusedName(wanted, 'replaced', taken)],
    (name) => quoted(cluster, name),
  );
  const swap = [
    `ALTER DATABASE ${present} ALLOW_CONNECTIONS false`,
    disconnecting(wanted, database),
    'BEGIN',
    // ALTER SUBSCRIPTION works only inside that database, and would outlast a swap that fails.
    ...(staying.some((one) => one.startsWith('subscription'))
      ? [
          `UPDATE pg_subscription SET subenabled = false WHERE subdbid = (SELECT oid FROM pg_database WHERE datname = ${literal(wanted)})`,
        ]
      : []),
    `ALTER DATABASE ${present} RENAME TO ${replaced}`,
    `ALTER DATABASE ${replaced} ALLOW_CONNECTIONS true CONNECTION LIMIT 0`,
    `ALTER DATABASE ${copy} RENAME TO ${present}`,
    `ALTER DATABASE ${present} CONNECTION LIMIT ${limit}`,
    'COMMIT',
    // If the transaction has failed, this reopens the present database.
    `ALTER DATABASE ${present} ALLOW_CONNECTIONS true`,
  ];
  const omissions: readonly Omission[] = [
    { code: 'past-rights', object: database },
    ...staying.map((object) => ({ code: 'stays', object }) as const),
  ];
  return { database, swap, omissions };
}

async function cleanUp(
  { options }: GetBackJob,
  name: string,
  roles: readonly Omission[],
  cause: unknown,
): Promise<void> {
  try {
    using cluster = await openCluster({ options, signal: AbortSignal.timeout(CLEAN_UP_LIMIT) });
    await cluster.run(dropping(name));
    for (const { object } of roles) await cluster.run(`DROP ROLE IF EXISTS ${ident(object)}`);
  } catch (error) {
    throw new PgcmError(
      'unavailable',
      `${describeError(cause)}. The unfinished database ${name} may be left, because ${describeError(error)}. The next restore of a table or a database drops it`,
    );
  }
}
