import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { checkServerIdentity, connect as connectTls, type SecureContext } from 'node:tls';
import type { Milliseconds } from '../../domain/time.js';
import { frame, int32, SSL_REQUEST } from './frames.js';

export interface RelayTarget {
  readonly host: string;
  readonly port: number;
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
