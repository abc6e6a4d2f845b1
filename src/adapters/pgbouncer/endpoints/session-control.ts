import type { SessionBackends, SessionControl } from '../../../domain/routing/endpoints.js';
import type { Milliseconds } from '../../../domain/time.js';
import { withTimeout } from '../../../util/time/deadline.js';
import type { RelayedPgBouncer } from '../relayed/relayed-bouncer.js';

/** How long one look at the sessions waits for the relay to hold them all. */
const HOLDING: Milliseconds = 200;

/**
 * The relay carries sessions. Without it, this closes them between their transactions. In a switchover, the primary has already ended the idle ones.
 *
 * RECONNECT with server_fast_close does that, but PgBouncer checks only three times a second, and so can miss a busy
 * session for a long time. So pgcm also switches to transaction pooling. A busy session then gives up its backend at
 * the end of its transaction, and waits in the pause. pgcm disconnects it, because its state is gone. This needs
 * KILL_CLIENT, which came with PgBouncer 1.24.
 */
export class PgBouncerSessions implements SessionControl {
  readonly #bouncer: RelayedPgBouncer;
  /** The clients that had a session when the closing began. Undefined while the pool mode may be a leftover. */
  #closing: ReadonlySet<string> | undefined;

  constructor(bouncer: RelayedPgBouncer) {
    this.#bouncer = bouncer;
  }

  hold(signal: AbortSignal): Promise<void> {
    return this.#bouncer.holdAtOnce(signal);
  }

  async sessions(signal: AbortSignal): Promise<SessionBackends> {
    const { connections, lane } = this.#bouncer;
    if (lane?.isPaused === true) await lane.settle(HOLDING, withTimeout(signal, HOLDING)).catch(() => false);
    const [servers, report] = await Promise.all([connections.servers(signal), lane?.report(signal)]);
    const isAwaited = (activity: string): boolean => activity !== 'held' || lane?.isPaused !== true;
    const carried = report?.sessions.flatMap(({ pid, activity }) => (isAwaited(activity) ? (pid ?? []) : []));
    return {
      direct: servers.filter(({ isLinked }) => isLinked).map(({ pid }) => pid),
      carried: carried ?? [],
    };
  }

  async fullAt(signal: AbortSignal): Promise<number | undefined> {
    const limit = Number(await this.#bouncer.setting('max_client_conn', signal));
    return (await this.#bouncer.connections.countClients(signal)) >= limit ? limit : undefined;
  }

  async beginClosing(signal: AbortSignal): Promise<void> {
    // These commands would close the relay's sessions too. One from before the relay ends with its server.
    if (await this.#isRelayed(signal)) return;
    const { connections } = this.#bouncer;
    const clients = await connections.clients(signal);
    this.#closing = new Set(clients.filter(({ isLinked }) => isLinked).map(({ id }) => id));
    await this.closeOutdated(signal);
    await connections.reconnect(signal);
    if (this.#closing.size > 0)
      await this.#bouncer.overrides.declare('closing-sessions', { pool_mode: 'transaction' }, signal);
  }

  async continueClosing(signal: AbortSignal): Promise<boolean> {
    const closing = this.#closing;
    if (closing === undefined || closing.size === 0) return false;
    const { connections } = this.#bouncer;
    const left = (await connections.clients(signal)).filter(({ id }) => closing.has(id));
    for (const { id, isLinked } of left) if (!isLinked) await connections.killClient(id, signal);
    return left.some(({ isLinked }) => isLinked);
  }

  async endClosing(signal: AbortSignal): Promise<void> {
    if (this.#closing === undefined) {
      const isLeftover = (await this.#bouncer.setting('pool_mode', signal)) !== 'session';
      const clients = isLeftover ? await this.#bouncer.connections.clients(signal) : [];
      this.#closing = new Set(clients.map(({ id }) => id));
      if (isLeftover)
        await this.#bouncer.overrides.declare('closing-sessions', { pool_mode: 'session' }, signal);
    } else await this.#bouncer.overrides.withdraw('closing-sessions', signal);
    await this.continueClosing(signal);
    this.#closing = new Set();
  }

  async closeOutdated(signal: AbortSignal): Promise<void> {
    if (!(await this.#isRelayed(signal)))
      await this.#bouncer.overrides.declare('outdated-sessions', { server_fast_close: '1' }, signal);
  }

  async #isRelayed(signal: AbortSignal): Promise<boolean> {
    const bouncer = this.#bouncer;
    return bouncer.lane !== undefined && (await bouncer.databases(signal)).some(({ isRelayed }) => isRelayed);
  }
}
