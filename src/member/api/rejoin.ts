import {
  whyRejoinIsUnsafe,
  type DivergenceEvidence,
  type UnsafeRejoin,
} from '../../adapters/postgres/data/divergence.js';
import type { ClusterManager } from '../../domain/cluster/cluster.js';
import type { RejoinOrder, RejoinOutcome } from '../../domain/cluster/node-api.js';
import type { Located } from '../../domain/cluster/topology.js';
import { describeError, PgcmError } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { Postgres } from '../../domain/postgres.js';
import type { Milliseconds } from '../../domain/time.js';
import { oldPrimaryState, REJOIN_INTERVAL, rejoinTimeout } from './await-rejoin.js';
import { monotonic } from '../../util/time/clock.js';
import { abortError, sleep } from '../../util/time/deadline.js';
import { shellQuoted } from '../../util/text/shell-word.js';

export interface RejoinParts {
  readonly postgres: Pick<Postgres, 'inspect'>;
  readonly manager: Pick<ClusterManager, 'localName' | 'rejoin' | 'rejoinCommands'>;
  /** @throws PgcmError if the data directory cannot be determined */
  readonly dataDirectory: (signal: AbortSignal) => Promise<string>;
  /** Reads the control file on this node, and the timeline history of the primary. @throws PgcmError if that fails */
  readonly evidence: (
    dataDirectory: string,
    primary: Located,
    signal: AbortSignal,
  ) => Promise<DivergenceEvidence>;
  readonly log: Log;
  /** How often to poll the state of PostgreSQL. The default is 250 ms. */
  readonly interval?: Milliseconds;
}

/**
 * The time limit for the shutdown of the old primary. If this limit expires, pgcm assumes that PostgreSQL has crashed.
 */
const SHUTDOWN_WAIT: Milliseconds = 10_000;

/** Lets the cluster manager start an old primary as a standby, if its data has not diverged from the new primary. */
export class Rejoin {
  readonly #parts: RejoinParts;

  constructor(parts: RejoinParts) {
    this.#parts = parts;
  }

  /**
   * @param pass checks the failover lock in etcd, and throws if the rejoin must stop. It is called at the beginning,
   * and again right before the request to start PostgreSQL.
   * @throws PgcmError with the code `lock-lost` if the calling switchover has lost the lock, or if another one holds it
   * @throws PgcmError with the code `timed-out` if PostgreSQL did not start streaming in time
   */
  async run(order: RejoinOrder, pass: () => Promise<void>, signal: AbortSignal): Promise<RejoinOutcome> {
    const { log, postgres, interval = REJOIN_INTERVAL } = this.#parts;
    const began = monotonic();
    await pass();
    let isRequested = false;
    let lastProblem = 'pgcm has not checked PostgreSQL yet';
    for (;;) {
      const state = await oldPrimaryState(postgres, order, signal);
      if (state.kind === 'streaming') {
        log.info(events.rejoinEnd, { primary: order.primary.name, already: !isRequested });
        return { kind: 'streaming', already: !isRequested };
      }
      if (state.kind === 'primary') {
        // Do not suggest repair commands: they rewind or replace the data directory, and this server is still running.
        const why =
          'the old primary still runs as a primary. Run pgcm status before you change anything on its host';
        return this.#refuse(order, why, []);
      }
      lastProblem = state.problem;
      if (state.kind === 'down' && !isRequested) {
        const found = await this.#examine(order, signal);
        if (typeof found === 'string') lastProblem = found;
        else if (found === undefined) {
          await pass();
          const problem = await this.#requestStart(order, signal);
          if (problem === undefined) isRequested = true;
          else lastProblem = problem;
        } else if (!found.isTemporary || monotonic() - began > SHUTDOWN_WAIT) {
          return this.#refuse(order, found.why, await this.#commands(order, found.remedy, signal));
        } else lastProblem = found.why;
      }
      if (monotonic() - began >= order.timeout) {
        const did = isRequested
          ? 'pgcm has asked the cluster manager to start PostgreSQL as a standby'
          : 'pgcm has not asked the cluster manager to start PostgreSQL';
        throw rejoinTimeout(order, did, lastProblem);
      }
      if ((await sleep(interval, signal)) === 'aborted') throw abortError(signal, 'rejoin');
    }
  }

  /**
   * Checks whether it is safe to start the old primary. Returns undefined if it is safe, and an UnsafeRejoin if it is
   * not. Returns an error text if the check itself failed and can be retried.
   */
  async #examine(order: RejoinOrder, signal: AbortSignal): Promise<UnsafeRejoin | undefined | string> {
    const { dataDirectory, evidence } = this.#parts;
    try {
      return whyRejoinIsUnsafe(await evidence(await dataDirectory(signal), order.primary, signal));
    } catch (error) {
      const why = describeError(error);
      if (!(error instanceof PgcmError) || error.retryable || signal.aborted) return why;
      return {
        why: `pgcm could not check whether the data of the old primary has diverged: ${why}`,
        remedy: 'rewind',
        isTemporary: false,
      };
    }
  }

  /** @returns why the request failed, or undefined if it succeeded. It is safe to retry a failed request. */
  async #requestStart({ primary }: RejoinOrder, signal: AbortSignal): Promise<string | undefined> {
    const { manager, log } = this.#parts;
    log.info(
      events.rejoinStart,
      { primary: primary.name },
      'the data of PostgreSQL on this node did not diverge: asking the cluster manager to start PostgreSQL as a standby',
    );
    try {
      await manager.rejoin(signal);
      return undefined;
    } catch (error) {
      if (signal.aborted || !(error instanceof PgcmError) || !error.retryable) throw error;
      return describeError(error);
    }
  }

  #refuse({ primary }: RejoinOrder, why: string, commands: readonly string[]): RejoinOutcome {
    this.#parts.log.warn(events.rejoinEnd, { primary: primary.name, error: why });
    return { kind: 'refused', why, commands };
  }

  /**
   * Returns the commands that an administrator can run to repair and start this node. Use them only if PostgreSQL is
   * down.
   */
  async #commands(
    { primary }: RejoinOrder,
    remedy: UnsafeRejoin['remedy'],
    signal: AbortSignal,
  ): Promise<readonly string[]> {
    const { manager, dataDirectory } = this.#parts;
    const directory = await dataDirectory(signal).catch(() => 'DATA_DIRECTORY');
    const start = await manager
      .localName(signal)
      .then((name) => manager.rejoinCommands(name, signal))
      .catch((error: unknown) => [
        `# pgcm could not find out how to start PostgreSQL again: ${describeError(error)}`,
      ]);
    return [...repairCommands(remedy, directory, primary), ...start];
  }
}

/**
 * Returns the repair commands, which an administrator runs as root on this node. They either run pg_rewind, or rename
 * the data directory and run pg_basebackup. They do no harm if PostgreSQL has been started in the meantime: pg_rewind
 * refuses to run, and the rename is skipped. The rename uses `mv -T`, so that the data directory is never moved into
 * an existing directory.
 */
function repairCommands(
  remedy: UnsafeRejoin['remedy'],
  directory: string,
  { address }: Located,
): readonly string[] {
  if (remedy === 'rewind') {
    return [
      `sudo -u postgres psql -h ${address} -c CHECKPOINT postgres`,
      `sudo -u postgres pg_rewind --progress --target-pgdata=${shellQuoted(directory)} --source-server='host=${address} dbname=postgres'`,
    ];
  }
  return [
    `test ! -e ${shellQuoted(`${directory}/postmaster.pid`)} && mv -T ${shellQuoted(directory)} ${shellQuoted(`${directory}.diverged-`)}"$(date +%Y%m%d-%H%M%S)"`,
    `cd / && sudo -u postgres pg_basebackup --progress --wal-method=stream --checkpoint=fast -h ${address} -U REPLICATION_USER -D ${shellQuoted(directory)}`,
  ];
}
