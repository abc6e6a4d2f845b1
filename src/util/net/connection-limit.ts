import type { Socket } from 'node:net';

/**
 * Limits the number of open connections of a server. If there are too many, closes the connection that has been idle
 * longest. This way, clients that connect but send no request cannot use up all connections.
 */
export class ConnectionLimit {
  readonly #most: number;
  /** Idle connections. The connection that has been idle longest comes first. */
  readonly #idle = new Set<Socket>();
  /** The number of requests in flight on each connection. */
  readonly #busy = new Map<Socket, number>();

  constructor(most: number) {
    this.#most = most;
  }

  /**
   * Adds a new connection. If the limit is reached and all other connections are busy, closes the new connection
   * immediately.
   */
  add(socket: Socket): void {
    if (this.#idle.size + this.#busy.size >= this.#most) {
      const [oldest = socket] = this.#idle;
      this.#forget(oldest);
      oldest.destroy();
      if (oldest === socket) return;
    }
    this.#idle.add(socket);
    socket.once('close', () => this.#forget(socket));
  }

  /** Marks the connection as busy with a request. @returns a function to call once the response has been sent */
  begin(socket: Socket): () => void {
    this.#idle.delete(socket);
    this.#busy.set(socket, (this.#busy.get(socket) ?? 0) + 1);
    return () => {
      const others = (this.#busy.get(socket) ?? 0) - 1;
      if (others > 0) this.#busy.set(socket, others);
      // No request is left, so mark the connection as idle. If it has closed meanwhile, delete() returns false.
      else if (this.#busy.delete(socket)) this.#idle.add(socket);
    };
  }

  #forget(socket: Socket): void {
    this.#idle.delete(socket);
    this.#busy.delete(socket);
  }
}
