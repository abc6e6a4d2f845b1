import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { PgcmError } from '../../domain/errors.js';
import type { Milliseconds } from '../../domain/time.js';
import { formatDuration } from '../../domain/spans.js';
import { startAwakeTimer } from '../time/awake-timer.js';

/** Long enough for the kernel to repeat a lost packet. */
const CONNECT_LIMIT: Milliseconds = 2_000;

const GOODBYE_LIMIT: Milliseconds = 1_000;

const OWN_RULE = 'a firewall or routing rule of the connecting host forbids it';
const NO_ROUTE = 'there is no route to that host, or a firewall rejects the connection';

const REASONS: Readonly<Record<string, string>> = {
  ECONNREFUSED: 'the connection is refused',
  ENOTFOUND: 'the name is unknown',
  EINVAL: OWN_RULE,
  EACCES: OWN_RULE,
  EPERM: OWN_RULE,
  EHOSTUNREACH: NO_ROUTE,
  ENETUNREACH: NO_ROUTE,
};

/**
 * Opens a TCP connection. The other host's kernel accepts it even if its programs are slow.
 * @throws PgcmError `unavailable`, with the reason in plain words
 */
export async function openSocket(host: string, port: number, signal: AbortSignal): Promise<Socket> {
  const socket = connect({ host, port, noDelay: true }).on('error', () => undefined);
  const dropTimer = startAwakeTimer(CONNECT_LIMIT, () =>
    socket.destroy(new Error(`no answer within ${formatDuration(CONNECT_LIMIT)}`)),
  ).cancel;
  try {
    await once(socket, 'connect', { signal });
    return socket;
  } catch (error) {
    socket.destroy();
    signal.throwIfAborted();
    const { code, message } = error as NodeJS.ErrnoException;
    const why = code === undefined ? message : (REASONS[code] ?? code);
    throw new PgcmError('unavailable', `${host}, port ${port}: ${why}`);
  } finally {
    dropTimer();
  }
}

/** Closes a connection in order, so that the server has no reset to log. Does not wait for that. */
export function hangUp(socket: Socket): void {
  if (socket.destroyed) return;
  const timer = setTimeout(() => socket.destroy(), GOODBYE_LIMIT).unref();
  socket.once('close', () => clearTimeout(timer));
  socket.end().resume();
}
