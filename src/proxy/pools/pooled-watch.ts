import type { ServerConnections } from '../../domain/routing/endpoints.js';
import { DUMP_TOOLS, SESSION_MARK, type PooledTool } from '../../domain/routing/session-use.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { Latest } from '../../util/tasks/latest.js';
import type { Chore } from '../../util/tasks/chores.js';

type Servers = Pick<ServerConnections, 'servers'>;

export interface PooledWatchOptions {
  /** One for each pooled PgBouncer. */
  readonly connections: readonly Servers[];
  /** Those of the read-only endpoint. */
  readonly readers?: Servers | undefined;
  readonly isPaused: () => boolean;
  readonly log: Log;
}

/** The backend is long gone by the time that somebody asks why a client misbehaves. */
const REMEMBERED_FOR: Milliseconds = 3_600_000;
const MOST_REMEMBERED = 10;

/** Lists the pooled connections to PostgreSQL, and remembers the clients whose application_name shows that they need a session. */
export class PooledWatch implements Chore {
  readonly name = 'pooled connections';
  /** The process ids of the pooled endpoint's backends. */
  readonly backends = new Latest<readonly number[]>([]);
  /** The clients that were seen recently. Their order is stable, because each change is a write to etcd. */
  readonly tools = new Latest<readonly PooledTool[]>([]);
  readonly #seen = new Map<string, { readonly tool: PooledTool; readonly at: Milliseconds }>();
  readonly #options: PooledWatchOptions;

  constructor(options: PooledWatchOptions) {
    this.#options = options;
  }

  async look(signal: AbortSignal): Promise<void> {
    const { connections, readers, isPaused } = this.#options;
    if (isPaused()) return;
    // The appliers of the route report a PgBouncer that does not answer.
    const [reading = [], ...pooled] = await Promise.all(
      [readers, ...connections].map(async (one) => (await one?.servers(signal).catch(() => [])) ?? []),
    );
    this.backends.set(pooled.flat().map(({ pid }) => pid));
    for (const [key, { at }] of this.#seen) if (monotonic() - at >= REMEMBERED_FOR) this.#seen.delete(key);
    for (const { user, database, application } of [...pooled.flat(), ...reading]) {
      if (application === SESSION_MARK || DUMP_TOOLS.includes(application))
        this.#remember({ user, database, application });
    }
    this.tools.set([...this.#seen.values()].map(({ tool }) => tool));
  }

  #remember(tool: PooledTool): void {
    const key = JSON.stringify(tool);
    if (!this.#seen.has(key)) {
      if (this.#seen.size >= MOST_REMEMBERED) return;
      this.#options.log.warn(
        events.pooledTool,
        { ...tool },
        'a pooled client needs a session. Connect it to the session endpoint',
      );
    }
    this.#seen.set(key, { tool, at: monotonic() });
  }
}
