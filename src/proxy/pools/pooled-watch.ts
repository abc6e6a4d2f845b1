import { isDeepStrictEqual } from 'node:util';
import type { ServerConnection, ServerConnections } from '../../domain/routing/endpoints.js';
import { DUMP_TOOLS, type PooledTool } from '../../domain/routing/session-use.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { sleep } from '../../util/time/deadline.js';
import { Latest } from '../../util/tasks/latest.js';
import type { Chore } from '../../util/tasks/chores.js';

export interface PooledWatchOptions {
  /** One for each pooled PgBouncer. */
  readonly connections: readonly ServerConnections[];
  readonly isPaused: () => boolean;
  readonly log: Log;
}

/** pg_dump changes its settings, and then begins one long transaction. This is ample time for the first part. */
const SETTLE_TIME: Milliseconds = 100;

/** A dump has often ended by the time that somebody asks why clients had errors. */
const REMEMBERED_FOR: Milliseconds = 3_600_000;
const MOST_REMEMBERED = 10;

/**
 * Watches the connections of the pooled PgBouncers to PostgreSQL.
 *
 * pg_dump and pg_restore empty the search_path of the connections that they touch, and the next client then finds no
 * table. So when this class sees one of them, it replaces the connections to that database. No client is interrupted.
 */
export class PooledWatch implements Chore {
  readonly name = 'pooled connections';
  /** The process ids of the backends. */
  readonly backends = new Latest<readonly number[]>([]);
  /** The tools that were seen recently, oldest first. */
  readonly tools = new Latest<readonly PooledTool[]>([]);
  #seen: readonly { readonly tool: PooledTool; readonly at: Milliseconds }[] = [];
  readonly #options: PooledWatchOptions;
  /** The backends that a tool has used, and whose databases have had a RECONNECT since. */
  #handled = new Set<number>();

  constructor(options: PooledWatchOptions) {
    this.#options = options;
  }

  async look(signal: AbortSignal): Promise<void> {
    const { connections, isPaused } = this.#options;
    if (isPaused()) return;
    // `RouteApplier` reports a PgBouncer that does not answer.
    const servers = await Promise.all(connections.map((one) => this.#check(one, signal).catch(() => [])));
    const pids = servers.flat().map(({ pid }) => pid);
    this.#handled = new Set(pids.filter((pid) => this.#handled.has(pid)));
    this.backends.set(pids);
    this.#seen = this.#seen.filter(({ at }) => monotonic() - at < REMEMBERED_FOR);
    this.tools.set(this.#seen.map(({ tool }) => tool));
  }

  async #check(connections: ServerConnections, signal: AbortSignal): Promise<readonly ServerConnection[]> {
    const servers = await connections.servers(signal);
    const used = servers.filter(
      ({ application, pid }) => DUMP_TOOLS.includes(application) && !this.#handled.has(pid),
    );
    if (used.length > 0) await sleep(SETTLE_TIME, signal);
    for (const [database, { user, application }] of new Map(
      used.map((server) => [server.database, server]),
    )) {
      this.#remember({ user, database, application });
      await connections.reconnect(database, signal);
      this.#options.log.warn(
        events.pooledTool,
        { database, application },
        'this program has changed the settings of pooled connections, so pgcm replaces them. Use the session endpoint for it',
      );
    }
    for (const { pid } of used) this.#handled.add(pid);
    return servers;
  }

  #remember(tool: PooledTool): void {
    const others = this.#seen.filter((seen) => !isDeepStrictEqual(seen.tool, tool));
    this.#seen = [...others, { tool, at: monotonic() }].slice(-MOST_REMEMBERED);
  }
}
