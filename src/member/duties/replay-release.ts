import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import { isPromotable } from '../../domain/operations/spec.js';
import { describeTransactions } from '../../domain/replication/replay-blockers.js';
import { isBarrier, standbysIn } from '../../domain/replication/synchronous-names.js';
import type { ReplayConflicts, Server, Upstream } from '../../domain/server.js';
import type { Milliseconds } from '../../domain/time.js';
import { BackgroundJob } from '../../util/tasks/background-job.js';
import { LogOnce } from '../../util/tasks/log-once.js';
import { monotonic } from '../../util/time/clock.js';
import type { View } from '../decide/decide.js';
import type { LocalView } from '../observe/local-view.js';
import type { SharedState } from '../shared.js';

/** A standby gets this long to stream by itself. */
const GRACE: Milliseconds = 1_000;

/** The pause between two looks: while no commit waits for this standby, and while they do. */
const PAUSE = { calm: 2_000, waiting: 500 } satisfies Record<string, Milliseconds>;

/**
 * How long commits must have waited. Each change of the synchronous standbys stops them for a moment. It takes longer
 * if another member is about to relieve them.
 */
const PATIENCE = { alone: 1_000, withRelief: 5_000 } satisfies Record<string, Milliseconds>;

const MOST_LOGGED = 20;

export interface ReplayReleaseOptions {
  readonly member: string;
  readonly shared: Pick<SharedState, 'trusted' | 'upstream' | 'coordination'>;
  readonly server: Pick<Server, 'conflicts'>;
  readonly log: Log;
}

type Situation = Pick<View, 'local' | 'record' | 'primary' | 'maintenance' | 'isLeftAlone' | 'keepsCommits'>;

/**
 * Ends the queries that keep this standby from streaming, but only while the primary's commits wait for it. The primary
 * itself is asked about that. So this also works without etcd, and ends nothing on a standby that is cut off.
 */
export class ReplayRelease {
  readonly #options: ReplayReleaseOptions;
  readonly #problems = new LogOnce();
  readonly #job = new BackgroundJob();
  #dueAt: Milliseconds | undefined;
  /** Since when every look has found the replay blocked, and commits waiting. */
  #neededSince: Milliseconds | undefined;

  constructor(options: ReplayReleaseOptions) {
    this.#options = options;
  }

  /** Call this whenever the control loop waits. It asks nothing while the standby streams. */
  keep(view: Situation, { streams }: Pick<LocalView, 'streams'>): void {
    const { member, shared, server } = this.#options;
    const { conflicts } = server;
    const primary = shared.upstream(shared.trusted?.primary ?? '');
    if (streams || !mayAct(view) || !conflicts || !primary || primary.name === member) {
      this.end();
      return;
    }
    this.#dueAt ??= monotonic() + GRACE;
    if (monotonic() >= this.#dueAt) this.#job.start((signal) => this.#attempt(conflicts, primary, signal));
  }

  /** Does not wait, because the primary may hang. */
  end(): void {
    this.#dueAt = this.#neededSince = undefined;
    void this.#job.end();
  }

  async #attempt(conflicts: ReplayConflicts, primary: Upstream, signal: AbortSignal): Promise<void> {
    const { member, log } = this.#options;
    const text = `pgcm could not check or terminate the queries that may keep ${member} from following ${primary.name}. Run: pgcm status`;
    const error = await this.#problems.attempt(
      'look',
      () => this.#look(conflicts, primary, signal),
      (error) => log.warn(events.nativeError, { error }, text),
      () => signal.aborted,
    );
    if (signal.aborted) return;
    if (error !== undefined) this.#neededSince = undefined;
    this.#dueAt = monotonic() + PAUSE[this.#neededSince === undefined ? 'calm' : 'waiting'];
  }

  async #look(conflicts: ReplayConflicts, primary: Upstream, signal: AbortSignal): Promise<void> {
    const isBlocked = (await conflicts.blockers(signal)).length > 0;
    const names = isBlocked ? await conflicts.namesOn(primary, signal) : undefined;
    signal.throwIfAborted();
    const patience = names === undefined ? undefined : this.#patienceWith(names, primary);
    if (patience === undefined) {
      this.#neededSince = undefined;
      return;
    }
    this.#neededSince ??= monotonic();
    if (monotonic() - this.#neededSince < patience) return;
    const ended = await conflicts.end(signal);
    if (ended.length === 0) return;
    this.#options.log.warn(
      events.blockersTerminated,
      { primary: primary.name, backends: ended.map(({ pid, user }) => `${pid} (${user})`).join(' ') },
      `pgcm terminated ${describeTransactions(ended, MOST_LOGGED)}, because commits on ${primary.name} wait for this standby, and a query blocked its replay`,
    );
  }

  /** Undefined unless commits wait for this standby with this value of synchronous_standby_names. */
  #patienceWith(names: string, primary: Upstream): Milliseconds | undefined {
    const { member, shared } = this.#options;
    const { spec, moves = [], reports = [] } = shared.coordination ?? {};
    const listed = standbysIn(names);
    if (listed.includes(member)) return PATIENCE.alone;
    // A barrier without names waits for the first standby that may be promoted.
    if (listed.length > 0 || !isBarrier(names) || !isPromotable(spec, member)) return undefined;
    const hasRelief =
      moves.length > 0 ||
      reports.some(
        ({ name, state, streams }) =>
          ![member, primary.name].includes(name) &&
          isPromotable(spec, name) &&
          (streams || state === 'stopped' || state === 'starting'),
      );
    return hasRelief ? PATIENCE.withRelief : PATIENCE.alone;
  }
}

function mayAct({ local, record, primary, maintenance, isLeftAlone, keepsCommits }: Situation): boolean {
  const isManaged = (record === 'good' || record === 'unreadable') && !maintenance && isLeftAlone !== true;
  return isManaged && local === 'standby' && primary !== 'lost' && keepsCommits !== true;
}
