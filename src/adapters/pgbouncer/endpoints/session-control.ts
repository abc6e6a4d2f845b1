import type { SessionControl } from '../../../domain/routing/endpoints.js';
import type { PgBouncer } from '../console.js';

/**
 * Closes sessions between their transactions. In a switchover, the primary has already ended the idle ones.
 *
 * RECONNECT with server_fast_close does that, but PgBouncer checks only three times a second, and so can miss a busy
 * session for a long time. So pgcm also switches to transaction pooling. A busy session then gives up its backend at
 * the end of its transaction, and waits in the pause. pgcm disconnects it, because its state is gone. This needs
 * KILL_CLIENT, which came with PgBouncer 1.24.
 */
export class PgBouncerSessions implements SessionControl {
  readonly #bouncer: PgBouncer;
  /** The clients that had a session when the closing began. Undefined while the pool mode may be a leftover. */
  #closing: ReadonlySet<string> | undefined;

  constructor(bouncer: PgBouncer) {
    this.#bouncer = bouncer;
  }

  hold(signal: AbortSignal): Promise<void> {
    return this.#bouncer.holdAtOnce(signal);
  }

  async sessions(signal: AbortSignal): Promise<readonly number[]> {
    const servers = await this.#bouncer.connections.servers(signal);
    return servers.filter(({ isLinked }) => isLinked).map(({ pid }) => pid);
  }

  async fullAt(signal: AbortSignal): Promise<number | undefined> {
    const limit = Number(await this.#bouncer.setting('max_client_conn', signal));
    return (await this.#bouncer.connections.countClients(signal)) >= limit ? limit : undefined;
  }

  async beginClosing(signal: AbortSignal): Promise<void> {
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

  closeOutdated(signal: AbortSignal): Promise<void> {
    return this.#bouncer.overrides.declare('outdated-sessions', { server_fast_close: '1' }, signal);
  }
}
