import { PgcmError } from '../../../domain/errors.js';
import type { BouncerPool, PauseScope, PoolChoice } from '../../../domain/routing/bouncer.js';
import type { ServerConnection, ServerConnections } from '../../../domain/routing/endpoints.js';
import { asText, type RelayLane } from '../../../domain/relay/lanes.js';
import type { Milliseconds } from '../../../domain/time.js';
import { formatDuration } from '../../../domain/spans.js';
import { ConsoleClient, quoted, type ConsoleOptions, type ConsoleRow } from '../console-connection.js';
import { PgBouncer } from '../console.js';
import { isLongList } from '../endpoints/relayed-settings.js';
import type { LaneFile } from './lane-file.js';
import { changedModes, reloadWithModes } from './mode-change.js';

/** A row of SHOW DATABASES, with the servers to which the relay leads. */
function pastLane(lane: RelayLane, row: ConsoleRow): ConsoleRow {
  if (row['host'] !== lane.socket.host) return row;
  const detour = lane.detours.find(({ name }) => name === row['database']);
  const servers = detour?.servers ?? lane.servers;
  const hasSessions = Number(row['port']) === lane.socket.port;
  return {
    ...row,
    host: servers.map(({ host }) => host).join(),
    port: servers[0]?.port ?? 0,
    database: detour?.servers[0]?.database ?? row['database'],
    ...(hasSessions && { paused: Number(lane.isPaused), is_relayed: true }),
  };
}

/**
 * A PgBouncer together with its lane of the relay, as one pooler. A database that leads to the relay shows the relay's
 * servers, and its sessions wait in the relay. PgBouncer's own PAUSE would wait until they have disconnected.
 */
export class RelayedPgBouncer extends PgBouncer {
  /** Those of transaction pools, also behind the relay. */
  readonly pooled: ServerConnections = {
    servers: (signal) => this.#pooledServers(signal),
    reconnect: (signal) => this.connections.reconnect(signal),
  };
  readonly #file: LaneFile | undefined;
  readonly #admin: ConsoleClient;
  /** From a pause until the clients that it has held are served. */
  #mayHaveQueues = false;

  constructor(options: ConsoleOptions, file?: LaneFile) {
    super({ ...options, ...(file && { mapDatabase: (row) => pastLane(file.lane, row) }) });
    this.#file = file;
    this.#admin = new ConsoleClient({ ...options, staysOpen: false });
    if (file !== undefined) file.look = (signal) => this.#look(file, signal);
  }

  /** Undefined if the file does without the relay. Its clients then never wait for one that hangs. */
  get lane(): RelayLane | undefined {
    return this.#file?.written?.needsRelay === false ? undefined : this.#file?.lane;
  }

  override async pools(signal: AbortSignal, which?: PoolChoice): Promise<readonly BouncerPool[]> {
    // SHOW DATABASES omits an idle database of the line `*`. Until the first file is written, its pool is no obstacle.
    const isUnwritten = this.#file !== undefined && this.#file.written === undefined;
    const pools = (await super.pools(signal, which)).map((pool) =>
      isUnwritten || this.#relays(pool.database) ? { ...pool, isRelayed: true } : pool,
    );
    if (this.lane === undefined || !this.#mayHaveQueues) return pools;
    const queues = await this.lane.queues(signal);
    this.#mayHaveQueues = this.lane.isPaused || queues.length > 0;
    return pools.map((pool) => {
      const queue = queues.find(
        (one) => asText(one.user) === pool.user && asText(one.database) === pool.database,
      );
      if (queue === undefined) return pool;
      const longestWait = Math.max(pool.longestWait, queue.longestWait);
      return { ...pool, clientsWaiting: pool.clientsWaiting + queue.clients, longestWait };
    });
  }

  override async untilNoLogins(scope: PauseScope, signal: AbortSignal): Promise<void> {
    await this.#onDirect(scope, signal, (direct) => super.untilNoLogins(direct, signal));
  }

  override pause(scope: PauseScope, signal: AbortSignal): Promise<void> {
    return this.#pauseBoth(scope, signal, async (direct) => {
      await this.#closeDirectSessions(signal);
      await super.pause(direct, signal);
    });
  }

  async untilHeld(limit: Milliseconds, signal: AbortSignal): Promise<void> {
    if ((await this.lane?.settle(limit, signal)) !== false) return;
    const text = `the relay of ${this.name}, which waits for open transactions: no end within ${formatDuration(limit)}`;
    throw new PgcmError('timed-out', text);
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

  override reload(signal: AbortSignal): Promise<void> {
    return this.reloadWith(() => super.reload(signal), signal);
  }

  /** Makes the relay follow the file too, and takes care of what a RELOAD alone would get wrong. */
  protected async reloadWith(reload: () => Promise<void>, signal: AbortSignal): Promise<void> {
    const file = this.#file;
    const written = file?.written;
    if (file === undefined || written === undefined) return reload();
    const { lane, running: assumed } = file;
    await this.lane?.apply(signal);
    const settings = await this.#look(file, signal);
    if (isLongList(file.running) && written.needsShortList) await this.#restart(lane, signal);
    if (isLongList(file.running) && !isLongList(assumed) && !written.needsRelay)
      throw new PgcmError('unavailable', `PgBouncer at ${this.name} has restarted with other settings`);
    if (lane.name === 'session') return reload();
    const modes = changedModes(
      await this.databases(signal),
      settings.get('pool_mode') ?? '',
      written.sessions,
    );
    if (modes.toSessions.length + modes.toPooling.length === 0) return reload();
    const bouncer = {
      admin: this.#admin,
      connections: this.connections,
      isPaused: () => lane.isPaused,
      reload,
    };
    await reloadWithModes(bouncer, modes, signal);
  }

  /** Whether the file leads the sessions of this database to the relay. */
  #relays(database: string): boolean {
    const sessions = this.#file?.written?.sessions;
    return this.lane?.isUsable === true && (sessions?.get(database) ?? sessions?.get('*')) === true;
  }

  async #look(file: LaneFile, signal: AbortSignal): Promise<ReadonlyMap<string, string>> {
    const settings = await this.settings(signal);
    file.running = settings.get('track_extra_parameters') ?? '';
    return settings;
  }

  /** Only a restart makes PgBouncer refuse the settings that it would now drop. systemd starts it again. */
  async #restart(lane: RelayLane, signal: AbortSignal): Promise<never> {
    const why = `PgBouncer at ${this.name} must restart before it can lead past the relay`;
    if (lane.isUsable) throw new PgcmError('refused', `${why}, as a line of its template asks. Restart it`);
    await this.loader.source?.untilSaved(signal);
    await this.#admin.ask('SHUTDOWN', signal).catch(() => undefined);
    throw new PgcmError('unavailable', `${why}, which is down`);
  }

  async #pooledServers(signal: AbortSignal): Promise<readonly ServerConnection[]> {
    const direct = await this.connections.servers(signal);
    if (this.#file?.written?.hasPipes !== true) return direct;
    const relayed = (await this.lane?.report(signal))?.pooled ?? [];
    return [
      ...direct,
      ...relayed.flatMap(({ pid, user, database, application }) =>
        pid ? { pid, user: asText(user), database: asText(database), application, isLinked: true } : [],
      ),
    ];
  }

  /** While the relay is down, a PAUSE would wait for these until their clients leave. Only --force comes this far. */
  async #closeDirectSessions(signal: AbortSignal): Promise<void> {
    const sessions = this.#file?.written?.sessions;
    if (sessions === undefined || this.lane?.isUsable !== false) return;
    for (const { name } of await this.databases(signal)) {
      if ((sessions.get(name) ?? sessions.get('*')) !== true) continue;
      await this.overrides.declare('outdated-sessions', { server_fast_close: '1' }, signal);
      await this.#admin.ask(`RECONNECT ${quoted(name)}`, signal);
    }
  }

  async #pauseBoth(
    scope: PauseScope,
    signal: AbortSignal,
    pause: (direct: PauseScope) => Promise<void>,
  ): Promise<void> {
    this.#mayHaveQueues = true;
    await Promise.all([this.lane?.pause(signal), this.#onDirect(scope, signal, pause)]);
  }

  /** Runs `work` for the part of the scope whose clients the relay does not hold, if there is one. */
  async #onDirect(
    scope: PauseScope,
    signal: AbortSignal,
    work: (direct: PauseScope) => Promise<void>,
  ): Promise<void> {
    const databases = this.lane === undefined ? [] : await this.databases(signal);
    const isAllRelayed = this.#relays('*');
    if (!isAllRelayed && !databases.some(({ isRelayed }) => isRelayed)) return work(scope);
    const direct = databases
      .filter(({ name, isRelayed }) => isRelayed !== true && (scope === 'all' || scope.includes(name)))
      .map(({ name }) => name);
    if (direct.length > 0) await work(direct);
  }
}
