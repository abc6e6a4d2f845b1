import { randomBytes } from 'node:crypto';
import { describeError, PgcmError } from '../../domain/errors.js';
import type { ImportedDatabase, ImportSide, ImportState } from '../../domain/operations/import.js';
import { formatSeconds } from '../../domain/spans.js';
import type { Limit, Milliseconds } from '../../domain/time.js';
import { manyListeners, runWithDeadline } from '../../util/time/deadline.js';
import { until } from '../../util/time/until.js';
import { conninfo, subscriptionAddress } from './addresses.js';
import { admit, admittedTo, openingOf, shutOut, untouchableIn } from './connect-rights.js';
import { wayBackObstacles } from './check.js';
import { compareContents, requireEqual, type Unproven } from './contents.js';
import { scramHash } from './passwords.js';
import { renumberedTypes, requireSameSchema, schemaStamp, typesWarning } from './schema.js';
import { literal, OWN, reversed, some, type Flow, type ImportServer } from './servers.js';
import { settle } from './settle.js';
import {
  catchUp,
  copySequences,
  drain,
  hasSlot,
  isSubscribed,
  publish,
  refreshViews,
  subscribe,
} from './stream.js';
import { beginPause, flowsOf, namesIn, proxyObstacles, type ImportEnding, type ImportTask } from './task.js';

/** `pgcm import switch` and `pgcm import back` are the same steps, with the sides exchanged. After an error, see settle.ts. */

interface Prepared {
  readonly flow: Flow;
  readonly database: ImportedDatabase;
  readonly stamp: string;
  readonly unproven: readonly Unproven[];
}

export async function switchTo(
  task: ImportTask,
  state: ImportState,
  side: ImportSide,
): Promise<ImportEnding> {
  const { operation, store, say, signal } = task;
  const flows = flowsOf(task, state);
  const isOneWay = side === 'cluster' && operation.isOneWay;
  const obstacles = side === 'cluster' && !isOneWay ? await wayBackObstacles(task, namesIn(state)) : [];
  await requireReady(task, flows, obstacles);
  if (side === 'cluster') await nameOtherDatabases(task, namesIn(state));
  await say('comparing all rows, while the clients work');
  const unproven = new Map<Flow, readonly Unproven[]>();
  for (const flow of flows) {
    await task.progress(`the changes of ${flow.database} have arrived`);
    await catchUp(flow, signal);
    unproven.set(
      flow,
      await compareContents(flow, (share) => task.progress(`${flow.database} is compared`, share), signal),
    );
  }
  const databases = await Promise.all(flows.map(({ from, database }) => admittedTo(from, database)));
  await say(...changesOnSource(side, isOneWay, databases));
  if (operation.isDryRun)
    return ['done', `pgcm has found no difference, and would send the clients to ${task[side].title}`];

  await store.change({ isSettled: false, databases }, signal);
  await task.progress('the materialized views are refreshed');
  for (const flow of flows) await refreshViews(flow);
  await task.progress(`the transactions that are open on ${task[side].title} have ended`);
  if (!isOneWay) await prepareReturn(task, flows.map(reversed), side);
  const prepared = await Promise.all(
    flows.map(async (flow, at): Promise<Prepared> => ({
      flow,
      database: databases[at] as ImportedDatabase,
      stamp: await warmUp(task, flow),
      unproven: unproven.get(flow) ?? [],
    })),
  );
  const problems = await whilePaused(task, prepared, side);

  for (const server of [task.source, task.cluster]) server.disconnect();
  await settle(task, store, signal);
  await task.progress(`${task[state.side].title} follows`);
  if (!isOneWay) await Promise.all(flows.map((flow) => drain(reversed(flow), signal)));
  if (problems.length > 0) throw new PgcmError('unavailable', problems.join('; '));
  return ['done', switched(side)];
}

export const switched = (side: ImportSide): string =>
  side === 'cluster'
    ? 'the clients use the cluster, and the source is closed to them. When all is well, run: pgcm import finish'
    : 'the clients use the source, and the cluster follows it. Run pgcm import switch, or: pgcm cancel import';

async function requireReady(
  task: ImportTask,
  flows: readonly Flow[],
  obstacles: readonly string[],
): Promise<void> {
  const problems = [...obstacles, ...(await proxyObstacles(task))];
  for (const flow of flows) {
    const { database, from, to } = flow;
    if (!(await isSubscribed(flow)) || !(await hasSlot(flow))) {
      const next =
        to.side === 'cluster'
          ? 'Repeat: pgcm import copy'
          : 'So there is no way back. Run: pgcm import finish';
      throw new PgcmError(
        'refused',
        `database ${database}: ${to.title} no longer follows ${from.title}. ${next}`,
      );
    }
    await requireSameSchema(flow);
    const roles = await untouchableIn(from, database);
    if (roles.length > 0)
      problems.push(
        `database ${database}: ${from.login.user} may not end the sessions of ${some(roles)} on ${from.title}. Close them`,
      );
    const types = await renumberedTypes(from, database);
    if (types.length > 0 && !task.operation.acceptsNewTypes) problems.push(typesWarning(database, types));
  }
  // The comparison can take hours, so what would prevent the pause must show before it.
  if (problems.length === 0) problems.push(...(await beginPause(task, true)('ended')).problems);
  if (problems.length > 0) throw new PgcmError('refused', problems.join('; '));
}

/** Names the databases of the source that are not imported. Some may have been created since the copy. */
async function nameOtherDatabases({ source, say }: ImportTask, names: readonly string[]): Promise<void> {
  const sql = `SELECT datname FROM pg_database WHERE datname <> ALL ($1) AND datname !~ '^(postgres|template[01])$' ORDER BY 1`;
  const others = await source.list(names[0] ?? '', sql, names);
  if (others.length > 0)
    await say(`Note: these databases are not imported, and stay on the source: ${some(others)}`);
}

function changesOnSource(
  side: ImportSide,
  isOneWay: boolean,
  databases: readonly ImportedDatabase[],
): readonly string[] {
  if (side === 'source')
    return [
      `On the source, the switch refreshes the materialized views, sets the sequences, opens the databases again, and replaces the subscription ${OWN} with a publication and a slot`,
    ];
  const adds = isOneWay ? '' : `adds the subscription ${OWN}, `;
  return [
    `On the source, the switch ${adds}ends all sessions in these databases, makes them read-only, admits only its own role, and drops its slots`,
    ...databases.map((database) => `This would open ${database.name} again: ${openingOf(database)}`),
  ];
}

/** Creating a slot waits for open transactions, so it must not happen in the pause. */
async function prepareReturn(task: ImportTask, flows: readonly Flow[], side: ImportSide): Promise<void> {
  try {
    const addressOf =
      side === 'cluster'
        ? await clusterAddress(task)
        : (name: string) => subscriptionAddress(task.access, name);
    for (const flow of flows) {
      await publish(flow);
      await flow.from.rows(
        flow.database,
        `SELECT pg_create_logical_replication_slot($1, 'pgoutput')`,
        flow.slot,
      );
      await subscribe(flow, addressOf(flow.database), false);
    }
  } catch (error) {
    if (side === 'source') throw error;
    throw new PgcmError(
      'refused',
      `pgcm cannot prepare the way back: ${describeError(error)}. To do without it, add --one-way`,
    );
  }
}

/** The source lacks the cluster's CA. With channel binding, the password proves who answers. */
async function clusterAddress({ cluster, addresses }: ImportTask): Promise<(dbname: string) => string> {
  const password = randomBytes(24).toString('hex');
  await cluster.rows('postgres', `ALTER ROLE ${OWN} LOGIN PASSWORD ${literal(scramHash(password))}`);
  const tls = (await cluster.value('postgres', 'SHOW ssl')) === 'on' && {
    sslmode: 'require',
    channel_binding: 'require',
  };
  const primary = {
    host: addresses.join(),
    port: cluster.login.port,
    target_session_attrs: 'primary',
    connect_timeout: 5,
  };
  return (dbname) => conninfo({ ...primary, ...tls, dbname, user: OWN, password });
}

/** Does the work of the pause once, so that little is left and the caches are filled. @returns the schema's stamp */
async function warmUp({ operation, signal }: ImportTask, flow: Flow): Promise<string> {
  const stamp = await schemaStamp(flow);
  await requireSameSchema(flow);
  await copySequences(flow);
  const lag = await catchUp(flow, signal);
  if (lag > operation.maxPause)
    throw new PgcmError(
      'refused',
      `database ${flow.database}: the replication lags by ${formatSeconds(lag)}. Wait for a quieter time, or raise --max-pause`,
    );
  return stamp;
}

/** @returns what has gone wrong with resuming the clients */
async function whilePaused(
  task: ImportTask,
  prepared: readonly Prepared[],
  side: ImportSide,
): Promise<readonly string[]> {
  const { operation, store, say, signal } = task;
  await say('pausing the clients');
  await store.change({ pausedFor: operation.id }, signal);
  const reached = beginPause(task, false);
  const pause = await reached('paused');
  if (pause.kind === 'ended') throw new PgcmError('refused', pause.problems.join('; '));
  const left: Limit = {
    span: Math.max(1, operation.maxPause - pause.elapsed),
    option: 'max-pause',
    adapts: false,
    isDerived: true,
  };
  await runWithDeadline('handing over the last changes', left, signal, (on) =>
    Promise.all(prepared.map((one) => handOver(one, manyListeners(on)))),
  );
  await store.change({ side }, signal);
  await Promise.all(prepared.map(({ database }) => admit(task[side], database)));
  if (side === 'cluster') await untilReplayed(task.cluster, prepared[0]?.database.name ?? '', signal);
  await store.change({ pausedFor: '' }, signal);
  const { elapsed, problems } = await reached('ended');
  await say(`clients have waited ${formatSeconds(elapsed)}`);
  return problems;
}

async function handOver({ flow, database, stamp, unproven }: Prepared, signal: AbortSignal): Promise<void> {
  await shutOut(flow.from, database, signal);
  if ((await schemaStamp(flow)) !== stamp) await requireSameSchema(flow);
  await drain(flow, signal);
  await requireEqual(flow, unproven);
  await copySequences(flow);
  // What has arrived so far must not be sent back.
  await flow.to.rows(
    flow.database,
    'SELECT pg_replication_slot_advance(slot_name, pg_current_wal_flush_lsn()) FROM pg_replication_slots WHERE slot_name = $1',
    flow.slot,
  );
}

const REPLAY_LIMIT: Milliseconds = 1_000;

/** A standby turns readers away until it has replayed the GRANT. It reports its position when it gets more WAL. */
async function untilReplayed(cluster: ImportServer, database: string, signal: AbortSignal): Promise<void> {
  const position = await cluster.value(database, 'SELECT pg_current_wal_flush_lsn()');
  const behind = `SELECT pg_logical_emit_message(true, '${OWN}', '') FROM pg_stat_replication
    WHERE state = 'streaming' AND replay_lsn < $1 AND pid IN (SELECT active_pid FROM pg_replication_slots WHERE slot_type = 'physical')`;
  const haveAll = async (): Promise<boolean> => (await cluster.rows(database, behind, position)).length === 0;
  await until(haveAll, { what: 'waiting for the standbys', every: 3, limit: REPLAY_LIMIT }, signal);
}
