import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { checkServerIdentity, connect as connectTls, type SecureContext } from 'node:tls';
import type { Milliseconds } from '../../domain/time.js';
import { CANCEL_REQUEST, frame, int32, SSL_REQUEST, stringsIn } from './frames.js';

export interface RelayTarget {
  readonly host: string;
  readonly port: number;
  /** Replaces the database of the login. */
  readonly database?: string | undefined;
}

export interface RelayTls {
  /** As PgBouncer's server_tls_sslmode. */
  readonly mode: 'disable' | 'prefer' | 'require' | 'verify-ca' | 'verify-full';
  /** The CA, and a client certificate if the server wants one. */
  readonly context?: SecureContext;
}

const KEEPALIVE: Milliseconds = 5_000;

/** The server answers, but not with the TLS that is required. Another attempt would end in the same way. */
export class UntrustedServer extends Error {
  readonly code: string | undefined;

  constructor(message: string, code?: string) {
    super(message);
    this.code = code;
  }
}

export function isSameTarget(one: RelayTarget, other: RelayTarget): boolean {
  return one.host === other.host && one.port === other.port;
}

/** Connects to PostgreSQL, up to the point where it expects the startup message. */
export async function connectTo(server: RelayTarget, tls: RelayTls, signal: AbortSignal): Promise<Socket> {
  const { host, port } = server;
  const socket = connect({ host, port, noDelay: true, keepAlive: true, keepAliveInitialDelay: KEEPALIVE });
  const closed = new AbortController();
  const onClose = (): void => closed.abort();
  const waiting = { signal: AbortSignal.any([signal, closed.signal]) };
  socket.on('error', () => undefined).once('close', onClose);
  try {
    await once(socket, 'connect', waiting);
    if (tls.mode === 'disable') return socket;
    socket.write(frame('', int32(SSL_REQUEST)));
    // More than one byte would be text that someone has put in front of the encryption.
    const answer = String((await once(socket, 'data', waiting))[0]);
    if (answer === 'N' && tls.mode === 'prefer') return socket;
    if (answer !== 'S') throw new UntrustedServer('the server does not offer TLS');
    const secure = connectTls({
      socket,
      host,
      ...(tls.context && { secureContext: tls.context }),
      rejectUnauthorized: tls.mode.startsWith('verify'),
      checkServerIdentity: tls.mode === 'verify-full' ? checkServerIdentity : () => undefined,
    }).on('error', () => undefined);
    await once(secure, 'secureConnect', waiting).catch((error: unknown) => {
      const { message, code } = error as NodeJS.ErrnoException;
      const isRejected = Boolean(secure.authorizationError);
      throw isRejected ? new UntrustedServer(message, code) : error;
    });
    return secure;
  } catch (error) {
    socket.destroy();
    throw error;
  } finally {
    socket.off('close', onClose);
  }
}

export function startupFor({ database }: RelayTarget, startup: Buffer): Buffer {
  if (database === undefined) return startup;
  const name = Buffer.from(database).toString('latin1');
  const words = stringsIn(startup.subarray(8, -2));
  const changed = words.map((word, at) => (at % 2 === 1 && words[at - 1] === 'database' ? name : word));
  return frame('', startup.subarray(4, 8), ...changed, '');
}

/** Returns when the server has taken the request, so that it cannot hit a later statement. */
export async function sendCancel(
  { server, key }: { readonly server: RelayTarget; readonly key: Buffer },
  tls: RelayTls,
  signal: AbortSignal,
): Promise<void> {
  const socket = await connectTo(server, tls, signal);
  socket.resume().write(frame('', int32(CANCEL_REQUEST), key));
  await once(socket, 'close', { signal }).finally(() => socket.destroy());
}
