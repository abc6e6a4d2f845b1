import { statfs } from 'node:fs/promises';
import { join } from 'node:path';
import type {
  ArchiveQueue,
  Checkup,
  Disk,
  Doctor,
  Leftover,
  Supply,
  UnloggedTables,
} from '../../../domain/checks/checkup.js';
import { describeError } from '../../../domain/errors.js';
import type { Limit } from '../../../domain/time.js';
import { runWithDeadline } from '../../../util/time/deadline.js';
import { SharedQuestions } from '../../../util/tasks/shared-questions.js';
import type { PostgresOptions } from '../client/connection.js';
import { hasUncheckedRewind } from '../data/rewind-label.js';
import { LeftoverSearch } from './leftovers.js';
import { KeptStateCounts } from './kept-state.js';
import { checkServer } from './server-checkup.js';
import { hostSupplies } from './supplies.js';
import { unloggedTables } from './unlogged.js';

export interface DoctorOptions extends Pick<Checkup, 'build' | 'runsPostgres' | 'options'> {
  readonly login: (signal: AbortSignal) => Promise<PostgresOptions>;
  /** The time limit for each part of a checkup. */
  readonly timeout: Limit;
  /** The option postgres-data-dir. If it is empty, PostgreSQL is asked. Undefined for a server on another host. */
  readonly dataDirectory: string | undefined;
  /** The other folders that this member writes to. */
  readonly folders?: readonly string[];
  readonly standbyUser?: string | undefined;
  readonly receiverError?: (() => Promise<string | undefined>) | undefined;
  readonly spool?: ((signal: AbortSignal) => Promise<ArchiveQueue>) | undefined;
}

/** Does the checkups of one member. */
export class PostgresDoctor implements Doctor {
  readonly #options: DoctorOptions;
  /** A call to a hanging disk blocks one of Node's few threads. So no call begins before the last one has ended. */
  readonly #questions = new SharedQuestions();
  readonly #search = new LeftoverSearch();
  readonly #keptState = new KeptStateCounts();

  constructor(options: DoctorOptions) {
    this.#options = options;
  }

  async checkup(signal: AbortSignal): Promise<Checkup> {
    const {
      build,
      runsPostgres,
      options,
      login,
      timeout,
      dataDirectory,
      folders = [],
      spool,
      receiverError,
    } = this.#options;
    const ask = <T>(what: string, work: (on: AbortSignal) => Promise<T>): Promise<T> =>
      runWithDeadline(what, timeout, signal, (on) => this.#questions.ask(what, on, work));
    const asking = ask('the checkup of PostgreSQL', async (on) =>
      checkServer(await login(on), runsPostgres, on, this.#keptState),
    );
    const measure = async (): Promise<readonly [readonly Disk[], readonly Supply[]]> => {
      if (dataDirectory === undefined) return [[], []];
      const data = dataDirectory || (await asking).dataDirectory;
      return ask('the disks', () => Promise.all([disksOf(data), hostSupplies(data, folders)]));
    };
    // A standby that still needs WAL to become consistent accepts no login.
    const readLog = async (): Promise<string | undefined> =>
      receiverError &&
      (await asking.then(
        ({ lacksStream }) => lacksStream,
        () => true,
      ))
        ? ask("PostgreSQL's log", receiverError)
        : undefined;
    const search = async (): Promise<readonly Leftover[]> => {
      const { timeline } = await asking;
      return timeline === undefined ? [] : this.#search.leftovers(await login(signal), timeline);
    };
    const readOrigin = async (): Promise<Checkup['dataOrigin']> => {
      if (!runsPostgres || !dataDirectory) return 'unknown';
      return (await ask('the backup label', () => hasUncheckedRewind(dataDirectory)))
        ? 'unchecked-rewind'
        : 'sound';
    };
    const [answer, measured, queue, logged, left, origin] = await Promise.allSettled([
      asking,
      measure(),
      spool && ask('the WAL files that wait for the archive', spool),
      readLog(),
      search(),
      readOrigin(),
    ]);
    const [disks, supplies] = measured.status === 'fulfilled' ? measured.value : [[], []];
    return {
      build,
      runsPostgres,
      options,
      disks,
      supplies: [...supplies, ...(answer.status === 'fulfilled' ? answer.value.supplies : [])],
      leftovers: left.status === 'fulfilled' ? left.value : [],
      dataOrigin: origin.status === 'fulfilled' ? origin.value : 'unknown',
      standbyUser: this.#options.standbyUser,
      receiverError: logged.status === 'fulfilled' ? logged.value : undefined,
      spool: queue.status === 'fulfilled' ? queue.value : undefined,
      server: answer.status === 'fulfilled' ? answer.value.server : undefined,
      failure: answer.status === 'rejected' ? describeError(answer.reason).slice(0, 1_000) : undefined,
    };
  }

  async unloggedTables(signal: AbortSignal): Promise<UnloggedTables> {
    return unloggedTables(await this.#options.login(signal), signal);
  }
}

/** Leaves out a folder that is missing, or that pgcm may not enter. */
async function disksOf(data: string): Promise<readonly Disk[]> {
  const disks: Disk[] = [];
  for (const [holds, path] of [
    ['data', data],
    ['wal', join(data, 'pg_wal')],
  ] as const) {
    const found = await statfs(path).catch(() => undefined);
    if (found === undefined || found.blocks === 0) continue;
    disks.push({ holds, path, free: found.bavail * found.bsize, size: found.blocks * found.bsize });
  }
  return disks;
}
