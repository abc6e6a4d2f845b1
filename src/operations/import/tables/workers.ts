import { type WorkerError, workerErrors } from '../../../adapters/postgres/process/log-reasons.js';
import { type SubscribedTable, withdraw, subscribedTables } from './subscribed.js';
import type { Milliseconds } from '../../../domain/time.js';
import type { ImportTask } from '../task.js';
import { type Flow, RECONNECT_LIMIT, some, OWN } from '../servers.js';
import { markPosition, hasApplied, subscriptionOid, hasSlot } from '../stream.js';
import { whileAdvancing, Stalled } from '../../../util/time/advancing.js';
import { StartupLog } from '../../../adapters/postgres/process/startup-log.js';
import { until } from '../../../util/time/until.js';
import { PgcmError } from '../../../domain/errors.js';
import { addEnumValues } from '../schema/outdated.js';
import { TABLES } from '../schema/catalog.js';

/**
 * Waits for PostgreSQL's replication workers. They repeat a failed step forever, and tell only the server's log why. A
 * table at which they fail is withdrawn, so that the other tables go on.
 */

/** These are no fault of a table: the network, a full disk, or a session that pgcm has ended. */
const CIRCUMSTANCES = /^(could not (?!identify)|terminating|canceling|deadlock|out of memory)/;

/** Whether this error, in a worker of the subscription with this OID, is about the table. */
export function isAbout(
  { message, context }: WorkerError,
  subscription: number,
  table: SubscribedTable,
): boolean {
  // A failover can take back the end of a table's copy, after its slot has been dropped.
  if (new RegExp(`"pg_${subscription}_sync_${table.oid}_\\d+" does not exist`).test(message))
    return !table.isReady;
  if (CIRCUMSTANCES.test(message)) return false;
  if (!table.isReady && context.includes(`COPY ${table.table}, line`)) return true;
  const isOwn = new RegExp(`"pg_${subscription}["_]`).test(context);
  return isOwn && `${message} ${context}`.includes(`relation "${table.schema}.${table.table}"`);
}

/**
 * Moves while the awaited worker runs. One that keeps failing stays young. If $2, that is a worker that copies a table. But
 * a table in the state `s` waits for the worker that applies the changes.
 */
const ACTIVITY = `
  SELECT (SELECT count(*) FROM pg_subscription_rel WHERE srsubstate = 'r') AS ready,
    (SELECT max(now())::text FROM pg_stat_get_subscription($1) w JOIN pg_stat_activity USING (pid)
     WHERE backend_start < now() - interval '30 s' AND (w.relid IS NOT NULL OR NOT $2
       OR 's' IN (SELECT srsubstate FROM pg_subscription_rel))) AS at`;

const LOOK_INTERVAL: Milliseconds = 2_000;

export class ReplicationWorkers {
  /** The tables that were withdrawn, each with the errors that it has had. */
  readonly failures = new Map<string, readonly string[]>();
  readonly #task: ImportTask;
  readonly #flow: Flow;
  #lastError = '';

  constructor(task: ImportTask, flow: Flow) {
    this.#task = task;
    this.#flow = flow;
  }

  /** @returns the position of the source up to which all changes have arrived */
  async untilApplied(): Promise<string> {
    const flow = this.#flow;
    await this.#task.progress(`the changes of ${flow.database} have arrived`);
    const position = await markPosition(flow);
    await this.#until(() => hasApplied(flow, position), false);
    return position;
  }

  /** Waits for the end of the source's transactions that have written so far. */
  async untilWritersEnd(): Promise<void> {
    const { database, from } = this.#flow;
    const what = 'the transactions that are open on the source have ended';
    await this.#task.progress(what);
    const newest = await from.value(database, 'SELECT pg_current_xact_id()');
    const haveEnded = (): Promise<boolean> =>
      from.has(database, 'pg_current_snapshot() s WHERE pg_snapshot_xmin(s) > $1', newest);
    await until(haveEnded, { what, every: 100 }, this.#task.signal);
  }

  async untilCopied(): Promise<void> {
    const { database, to } = this.#flow;
    await this.#until(
      async () => !(await to.has(database, `pg_subscription_rel WHERE srsubstate <> 'r'`)),
      true,
    );
  }

  async #until(isDone: () => Promise<boolean>, isCopying: boolean): Promise<void> {
    const { options, signal } = this.#task;
    const { database, from, to } = this.#flow;
    const what = `database ${database}: ${isCopying ? 'copying the tables' : 'applying the changes'} of ${from.title}`;
    const subscription = await subscriptionOid(this.#flow);
    const gauge = async (): Promise<string> =>
      JSON.stringify(await to.rows(database, ACTIVITY, subscription, isCopying));
    try {
      await whileAdvancing({ what, gauge, stall: RECONNECT_LIMIT }, signal, async (on) => {
        for (
          let log = await StartupLog.begin(options);
          !(await until(isDone, { what, every: 50, limit: LOOK_INTERVAL }, on));
        ) {
          const earlier = log;
          log = await StartupLog.begin(options);
          // The errors from before a remedy say nothing about the time after it.
          if (await this.#remedy(workerErrors(await earlier.text()), subscription))
            log = await StartupLog.begin(options);
          if (isCopying) await this.#showProgress();
        }
      });
    } catch (error) {
      if (!(error instanceof Stalled)) throw error;
      const reason = this.#lastError && `. The last error was: ${this.#lastError}`;
      throw new PgcmError(
        'timed-out',
        `${error.message}${reason}. See ${options.logFile} on ${options.member}`,
      );
    }
  }

  /** @returns whether it has changed anything */
  async #remedy(errors: readonly WorkerError[], subscription: number): Promise<boolean> {
    const flow = this.#flow;
    const { database, from } = flow;
    if (!(await hasSlot(flow)))
      throw new PgcmError(
        'unavailable',
        `database ${database}: ${from.title} has lost the slot ${flow.slot}. Raise max_slot_wal_keep_size there`,
      );
    this.#lastError = errors.at(-1)?.message ?? this.#lastError;
    const changed = await withdraw(flow);
    if (changed.length > 0)
      await this.#task.say(`the source has changed these tables of ${database} meanwhile: ${some(changed)}`);
    if (changed.length > 0 || errors.length === 0) return changed.length > 0;
    if (await addEnumValues(this.#task, database)) return true;
    const failed = (await subscribedTables(flow)).flatMap((table) => {
      const error = errors.find((one) => isAbout(one, subscription, table));
      return error === undefined ? [] : { name: table.name, message: error.message };
    });
    if (failed.length === 0) return false;
    await withdraw(
      flow,
      failed.map(({ name }) => name),
    );
    for (const { name, message } of failed) {
      this.failures.set(name, [...(this.failures.get(name) ?? []), message]);
      await this.#task.say(`the replication of ${name} in ${database} has failed: ${message}`);
    }
    return true;
  }

  async #showProgress(): Promise<void> {
    const { database, from, to } = this.#flow;
    if (
      await from.has(
        database,
        `pg_stat_activity WHERE application_name = '${OWN}' AND wait_event = 'transactionid' AND query_start < now() - interval '5 s'`,
      )
    )
      return this.#task.progress('the transactions that are open on the source have ended');
    // Unlike the true size, the estimate takes no lock on the source.
    const total = await from.value(database, `SELECT sum(relpages) * 8192 + 1 FROM ${TABLES} c`);
    const copied = await to.value(database, 'SELECT sum(pg_relation_size(srrelid)) FROM pg_subscription_rel');
    await this.#task.progress(`${database} is copied`, Number(copied ?? 0) / Number(total ?? 1));
  }
}
