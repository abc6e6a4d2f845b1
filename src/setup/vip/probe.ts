import type { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { Socket } from 'node:net';
import { connect } from 'node:tls';
import type { Milliseconds } from '../../domain/time.js';
import { hostAndPort } from '../../domain/address.js';
import { runWithDeadline } from '../../util/time/deadline.js';

export interface VipAnswer {
  /** The certificate tells which host has answered. Undefined if that PgBouncer offers no TLS. */
  readonly certificate: X509Certificate | undefined;
}

const SSL_REQUEST = Buffer.from([0, 0, 0, 8, 4, 210, 22, 47]);

/** Talks to a PgBouncer without logging in. Returns undefined if none answers. Throws only if the caller aborts. */
export async function askBouncer(
  host: string,
  port: number,
  within: Milliseconds,
  signal: AbortSignal,
): Promise<VipAnswer | undefined> {
  const socket = new Socket().on('error', () => undefined);
  const ask = async (limited: AbortSignal): Promise<VipAnswer | undefined> => {
    socket.connect({ host, port }).write(SSL_REQUEST);
    const [reply] = (await once(socket, 'data', { signal: limited })) as readonly Buffer[];
    if (String(reply) !== 'S') return String(reply) === 'N' ? { certificate: undefined } : undefined;
    // The certificate only names the host in a message, and nothing is sent. So it is not verified.
    const tls = connect({ socket, rejectUnauthorized: false }).on('error', () => undefined);
    try {
      await once(tls, 'secureConnect', { signal: limited });
      return { certificate: tls.getPeerX509Certificate() };
    } catch {
      return { certificate: undefined };
    } finally {
      tls.destroy();
    }
  };
  try {
    return await runWithDeadline(hostAndPort(host, port), within, signal, ask);
  } catch (error) {
    if (signal.aborted) throw error;
    return undefined;
  } finally {
    socket.destroy();
  }
}
