import type { ClientWay } from '../../../domain/checks/rehearsal.js';
import type { BouncerDatabase, BouncerPool, PauseScope } from '../../../domain/routing/bouncer.js';
import { asText, type RelayLane } from '../../../domain/routing/relay.js';
import type { ConsoleOptions } from '../console-connection.js';
import { PgBouncer } from '../console.js';

/**
 * A PgBouncer together with its lane of the relay, as one pooler. A database that leads to the relay shows the relay's
 * servers, and its clients wait in the relay. PgBouncer's own PAUSE would wait until they have disconnected.
 */
export class RelayedPgBouncer extends PgBouncer {
  readonly lane: RelayLane | undefined;
  /** From a pause until the clients that it has held are served. */
  #mayHaveQueues = false;

  constructor(options: ConsoleOptions, lane?: RelayLane) {
    super(options);
    this.lane = lane;
  }

  override async databases(signal: AbortSignal): Promise<readonly BouncerDatabase[]> {
    const databases = await super.databases(signal);
    const { lane } = this;
    return databases.map((one) => {
      if (lane === undefined || one.host !== lane.socket.host) return one;
      const [host, port] = [lane.servers.map((server) => server.host).join(), lane.servers[0]?.port ?? 0];
      return { ...one, host, port, paused: lane.isPaused, isRelayed: true };
    });
  }

  override async pools(signal: AbortSignal, which?: 'all'): Promise<readonly BouncerPool[]> {
    const pools = await super.pools(signal, which);
    if (this.lane === undefined || !this.#mayHaveQueues) return pools;
    const queues = await this.lane.queues(signal);
    this.#mayHaveQueues = this.lane.isPaused || queues.length > 0;
    return pools.map((pool) => {
      const queue = queues.find(
        ({ user, database }) => asText(user) === pool.user && asText(database) === pool.database,
      );
      if (queue === undefined) return pool;
      const longestWait = Math.max(pool.longestWait, queue.longestWait);
      return { ...pool, clientsWaiting: pool.clientsWaiting + queue.clients, longestWait };
    });
  }

  override async ways(
    primary: string,
    usualPort: number | undefined,
    signal: AbortSignal,
  ): Promise<readonly ClientWay[]> {
    const direct = await super.ways(primary, usualPort, signal);
    const port = this.lane?.servers.find(({ host }) => host === primary)?.port;
    if (this.lane === undefined || port === undefined) return direct;
    const relayed = await super.ways(this.lane.socket.host, undefined, signal);
    return [...direct, ...relayed.map((way) => ({ ...way, port }))];
  }

  override async untilNoLogins(scope: PauseScope, signal: AbortSignal): Promise<void> {
    await this.#onDirect(scope, signal, (direct) => super.untilNoLogins(direct, signal));
  }

  /** It does not wait for the relay's sessions: see `RelayLane.settle`. */
  override pause(scope: PauseScope, signal: AbortSignal): Promise<void> {
    return this.#pauseBoth(scope, signal, (direct) => super.pause(direct, signal));
  }

  override hold(scope: PauseScope, signal: AbortSignal): Promise<void> {
    return this.#pauseBoth(scope, signal, (direct) => super.hold(direct, signal));
  }

  override holdAtOnce(signal: AbortSignal): Promise<void> {
    return this.#pauseBoth('all', signal, (direct) =>
      direct === 'all' ? super.holdAtOnce(signal) : super.hold(direct, signal),
    );
  }

  override async resume(signal: AbortSignal): Promise<'resumed' | 'was-not-paused'> {
    const wasPaused = this.lane?.isPaused === true;
    // The sessions must go on even if PgBouncer's console does not answer.
    const [outcome] = await Promise.all([super.resume(signal), this.lane?.resume(signal)]);
    return wasPaused ? 'resumed' : outcome;
  }

  override async reload(signal: AbortSignal): Promise<void> {
    await this.lane?.apply(signal);
    await super.reload(signal);
  }

  async #pauseBoth(
    scope: PauseScope,
    signal: AbortSignal,
    pause: (direct: PauseScope) => Promise<void>,
  ): Promise<void> {
    this.#mayHaveQueues = true;
    await Promise.all([this.lane?.pause(signal), this.#onDirect(scope, signal, pause)]);
  }

  /** Runs `work` for the part of the scope that does not lead to the relay, if there is one. */
  async #onDirect(
    scope: PauseScope,
    signal: AbortSignal,
    work: (direct: PauseScope) => Promise<void>,
  ): Promise<void> {
    const databases = this.lane === undefined ? [] : await this.databases(signal);
    if (!databases.some(({ isRelayed }) => isRelayed)) return work(scope);
    const direct = databases
      .filter(({ name, isRelayed }) => isRelayed !== true && (scope === 'all' || scope.includes(name)))
      .map(({ name }) => name);
    if (direct.length > 0) await work(direct);
  }
}
