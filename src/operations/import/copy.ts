import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { env } from 'node:process';
import { programOf } from '../../adapters/postgres/process/programs.js';
import { PgcmError } from '../../domain/errors.js';
import {
  describeImport,
  isImporting,
  type ImportSource,
  type ImportState,
} from '../../domain/operations/import.js';
import { mayDropDatabase, type DropDatabasePermit } from '../../domain/permits/import-copy.js';
import { SESSION_OPTIONS } from '../../domain/routing/session-settings.js';
import type { Milliseconds } from '../../domain/time.js';
import { exec } from '../../util/exec.js';
import { roundedSize } from '../../util/text/sizes.js';
import type { Gauge } from '../../util/time/advancing.js';
import { sleep } from '../../util/time/deadline.js';
import { until } from '../../util/time/until.js';
import { AUTHORITY_FILE, conninfo, saveAuthority, sourceAddress, subscriptionAddress } from './addresses.js';
import { checkImport } from './check.js';
import { createDatabase, databaseIn, describeDropped, dropDatabase } from './databases.js';
import { copyRoles, copySettings, rolesOf } from './roles.js';
import { acceptDifferences, objectsOf } from './schema.js';
import { literal, OWN, some, type Flow } from './servers.js';
import { drain, hasSlot, isSubscribed, publish, subscribe, unpublish, unsubscribe } from './stream.js';
import { beginPause, flowsOf, namesIn, proxyObstacles, type ImportEnding, type ImportTask } from './task.js';

/** The proxies copy the password hashes every 5 s. */
const NEW_ROLES: Milliseconds = 6_000;

const PROXIES_LIMIT: Milliseconds = 30_000;

const CHANGES = [
  `On the source, the copy adds to each database: the schema ${OWN} with one row, the publication ${OWN}, and a replication slot`,
  `On the source, a switch adds the subscription ${OWN}, revokes CONNECT on each database, makes it read-only, and ends its sessions`,
];

/** `pgcm import check` and `pgcm import copy`. Another copy keeps the databases that have arrived. */
export async function copy(task: ImportTask, stored: ImportState | undefined): Promise<ImportEnding> {
  const { access, operation, say } = task;
  const earlier = stored?.stage === 'ended' ? undefined : stored;
  if (earlier !== undefined && !continues(task, earlier)) {
    const { text, advice } = describeImport(earlier);
    return ['refused', `${text}. ${advice}`];
  }
  const { databases, obstacles, notes } = await checkImport(task, earlier);
  const isCheck = operation.action === 'check' || operation.isDryRun;
  if (isCheck)
    notes.push(
      ...(await beginPause(task, true)('ended')).problems.map(
        (text) => `a switch would be refused now: ${text}`,
      ),
    );
  await say(...notes.map((text) => `Note: ${text}`), ...obstacles.map((text) => `Obstacle: ${text}`));
  if (obstacles.length > 0)
    return ['refused', `remove the obstacles above (${obstacles.length}), and try again`];
  await say(...CHANGES);
  if (isCheck) return ['done', `pgcm import copy can bring ${some(databases)} from ${access.source.host}`];
  const { state } = await task.store.change(
    {
      ...{ access: operation.target ?? '', source: access.source, stage: 'copying', side: 'source' },
      ...{
        isRouted: earlier?.isRouted ?? false,
        listed: stored?.listed ?? [],
        isSettled: false,
        pausedFor: '',
        trouble: '',
      },
      ...(!isImporting(earlier) && {
        id: randomBytes(4).toString('hex'),
        databases: databases.map((name) => ({ name, admitted: [] })),
      }),
    },
    task.signal,
  );
  return copyAll(task, state);
}

function continues({ access }: ImportTask, state: ImportState): boolean {
  const place = ({ host, port, user }: ImportSource): string => JSON.stringify([host, port, user]);
  const isSameList =
    access.databases.length === 0 || access.databases.toSorted().join() === namesIn(state).toSorted().join();
  return state.side === 'source' && place(access.source) === place(state.source) && isSameList;
}

async function copyAll(task: ImportTask, state: ImportState): Promise<ImportEnding> {
  const { store, cluster, signal } = task;
  const names = namesIn(state);
  await saveAuthority(task.options, state.source);
  await copyRoles(task, names);
  const canLogIn = sleep(NEW_ROLES, signal);
  const roles = (await rolesOf(task, names)).map(({ name }) => name);
  const dropped: DropDatabasePermit[] = [];
  for (const flow of flowsOf(task, state)) {
    const address = subscriptionAddress(task.access, flow.database);
    if ((await isSubscribed(flow)) && (await hasSlot(flow))) {
      await cluster.rows(flow.database, `ALTER SUBSCRIPTION ${OWN} CONNECTION ${literal(address)}`);
    } else {
      const permit = await copyDatabase(task, flow, roles);
      if (permit !== undefined) dropped.push(permit);
      await subscribe(flow, address, true);
    }
  }
  await task.progress('the changes since the copy have arrived');
  for (const flow of flowsOf(task, state)) await drain(flow, signal);
  const listed = [...new Set([...state.listed, ...names])];
  const { route } = await store.change({ stage: 'ready', isRouted: true, isSettled: true, listed }, signal);
  const what = 'the proxies send clients to the source';
  await task.progress(what);
  const follow = async (): Promise<boolean> =>
    (await store.proxies(signal)).every((proxy) => (proxy.route?.revision ?? 0n) >= route);
  const problems = (await until(follow, { what, every: 200, limit: PROXIES_LIMIT }, signal))
    ? await proxyObstacles(task)
    : ['not every proxy sends clients to the source. See: pgcm status'];
  await canLogIn;
  const copied = [`the cluster has ${some(names)}, and follows the source`, ...describeDropped(dropped)].join(
    '. ',
  );
  if (problems.length > 0) return ['stopped', `${copied}. But ${problems.join('. ')}`];
  return [
    'done',
    `${copied}. Now connect the applications to pgcm, which sends them to the source. Then run: pgcm import switch`,
  ];
}

/**
 * pg_dump reads the snapshot at which the slot begins. The subscription's own copy would update every index row by row,
 * and would retry a table that fails forever, with the reason only in the server's log.
 * @returns the permit with which it has dropped a database of that name
 */
async function copyDatabase(
  task: ImportTask,
  flow: Flow,
  roles: readonly string[],
): Promise<DropDatabasePermit | undefined> {
  const { source, cluster, signal } = task;
  const { database, slot } = flow;
  const size = Number(await source.value(database, 'SELECT pg_database_size(current_database())'));
  await task.say(`copying ${database} (${roundedSize(size)})`);
  await unsubscribe(flow);
  await unpublish(flow, signal);
  const evidence = { action: 'copy', side: flow.from.side, isOnSource: size > 0 } as const;
  const permit = mayDropDatabase(database, await databaseIn(cluster, database), evidence);
  if (permit !== undefined) await dropDatabase(cluster, permit);
  await createDatabase(task, database);
  await task.progress('the transactions that are open on the source have ended');
  await publish(flow);
  const [created] = await source.command<{ snapshot_name: string }>(
    database,
    `CREATE_REPLICATION_SLOT ${slot} LOGICAL pgoutput EXPORT_SNAPSHOT`,
  );
  const snapshot = created?.snapshot_name ?? '';
  await source.rows(
    database,
    `BEGIN ISOLATION LEVEL REPEATABLE READ; SET TRANSACTION SNAPSHOT ${literal(snapshot)}`,
  );
  const objects = await objectsOf(source, database);
  await source.rows(database, 'COMMIT');
  await dumpAndRestore(task, database, snapshot, size);
  source.disconnect();
  await acceptDifferences(flow, objects);
  await copySettings(task, database, roles, 'database');
  return permit;
}

const PIPELINE = `"$1" --dbname="$2" --snapshot="$3" --no-password --no-publications --no-subscriptions --no-tablespaces |
  PGPASSWORD="$LOCAL_PASSWORD" "$4" --dbname="$5" -Xqw -o /dev/null -v ON_ERROR_STOP=1 -v VERBOSITY=terse -f - -c ANALYZE`;

/** The commit of the subscription waits for a standby, and so for all of this. */
const RESTORING =
  '-c synchronous_commit=off -c client_min_messages=error -c session_replication_role=replica';

async function dumpAndRestore(
  task: ImportTask,
  database: string,
  snapshot: string,
  size: number,
): Promise<void> {
  const { source, cluster, access, options, signal } = task;
  const { host, port, user, password } = cluster.login;
  const authority = join(options.dataDirectory, AUTHORITY_FILE);
  const programs = [
    await programOf(options, 'pg_dump'),
    conninfo({
      ...sourceAddress(access.source, database, authority),
      application_name: source.tag,
      options: '-c role=none',
    }),
    snapshot,
    await programOf(options, 'psql'),
    conninfo({
      host,
      port,
      user,
      dbname: database,
      application_name: cluster.tag,
      options: `${SESSION_OPTIONS} ${RESTORING}`,
    }),
  ];
  // Both programs are idle while the server builds an index.
  const working = `SELECT pg_database_size($1::name)::float8 AS size, (SELECT max(now())::text FROM pg_stat_activity
    WHERE datname = $1 AND application_name = $2 AND state = 'active' AND coalesce(wait_event_type, '') NOT IN ('Client', 'Lock')) AS at`;
  const gaugeFrom =
    (effort: Gauge): Gauge =>
    async (on) => {
      const [found] = await cluster.rows<{ size: number; at: string | null }>(
        'postgres',
        working,
        database,
        cluster.tag,
      );
      await task.progress(`${database} is copied`, (found?.size ?? 0) / size);
      return `${String(await effort(on))} ${found?.at ?? ''}`;
    };
  const what = `copying ${database} from ${source.title} to ${options.member}`;
  const { status, stderr } = await exec('bash', ['-o', 'pipefail', '-c', PIPELINE, 'bash', ...programs], {
    ...{ what, signal, timeout: { advancing: {}, gaugeFrom } },
    environment: { PATH: env['PATH'], LC_ALL: 'C', PGPASSWORD: access.password, LOCAL_PASSWORD: password },
  });
  const reason = stderr
    .split('\n')
    .filter((line) => /error|fatal/i.test(line))
    .slice(0, 2)
    .join(' ');
  if (status !== 0)
    throw new PgcmError('unavailable', `${what}: ${reason.slice(0, 600) || `exit status ${status}`}`);
}
