import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import type { Socket } from 'node:net';
import { isAbsolute } from 'node:path';
import { checkServerIdentity, connect, createSecureContext, type SecureContext } from 'node:tls';
import { describeError, hasCode } from '../../../domain/errors.js';
import type { ClientWay, ServerTls, Trial } from '../../../domain/checks/rehearsal.js';
import type { Milliseconds } from '../../../domain/time.js';
import { runWithDeadline } from '../../../util/time/deadline.js';
import { hangUp, openSocket } from '../../../util/net/sockets.js';
import { errorFields, firstMessage, startupMessage } from '../client/handshake-probe.js';
import { causeOfLogin } from './causes.js';
import { isBusyState } from './trial.js';

const ANSWER_LIMIT: Milliseconds = 3_000;

const SSL_REQUEST = Buffer.from([0, 0, 0, 8, 4, 210, 22, 47]);
const TERMINATE = Buffer.from([88, 0, 0, 0, 4]);

/** By the code in PostgreSQL's authentication request. */
const METHODS: Readonly<Record<number, string>> = { 3: 'password', 5: 'md5', 7: 'gss', 10: 'scram-sha-256' };

/** Connects to PostgreSQL as a PgBouncer with these settings would. See `ProxyTrials.knock`. */
export class Knocker {
  /** Parsing the certificates costs more than a handshake. */
  #last: { readonly pem: string; readonly context: SecureContext } | undefined;

  async knock(address: string, way: ClientWay, signal: AbortSignal): Promise<Trial> {
    const place = `${address}, port ${way.port}`;
    let socket: Socket | undefined;
    try {
      const plain = (socket = await openSocket(address, way.port, signal));
      return await runWithDeadline(place, ANSWER_LIMIT, signal, async (on) => {
        socket = await this.#secure(plain, address, way.tls, on).catch((error: unknown) => {
          throw new Error(`${place}: TLS with server_tls_sslmode = ${way.tls.mode}: ${describeError(error)}`);
        });
        return way.client === undefined ? { kind: 'passed' } : await beginLogin(socket, way.client);
      });
    } catch (error) {
      signal.throwIfAborted();
      return { kind: hasCode(error, 'timed-out') ? 'busy' : 'failed', why: describeError(error) };
    } finally {
      if (socket !== undefined) hangUp(socket);
    }
  }

  async #secure(socket: Socket, address: string, tls: ServerTls, signal: AbortSignal): Promise<Socket> {
    const { mode } = tls;
    if (mode === 'disable' || mode === 'allow') return socket;
    const [ca, cert, key] = await Promise.all([tls.ca, tls.cert, tls.key].map(readIfAllowed));
    socket.write(SSL_REQUEST);
    const closed = once(socket, 'close', { signal }).then(() => [Buffer.alloc(0)]);
    const [answer] = (await Promise.race([once(socket, 'data', { signal }), closed])) as [Buffer];
    if (answer.length === 0) throw new Error('the server has closed the connection');
    if (answer.toString() !== 'S') {
      if (mode === 'prefer') return socket;
      throw new Error('the server does not offer TLS');
    }
    const pem = [ca, cert, key].join();
    if (this.#last?.pem !== pem)
      this.#last = { pem, context: createSecureContext({ ca, ...(cert && key && { cert, key }) }) };
    const secure = connect({
      socket,
      secureContext: this.#last.context,
      rejectUnauthorized: mode.startsWith('verify') && ca !== undefined,
      checkServerIdentity: (_, shown) =>
        mode === 'verify-full' ? checkServerIdentity(address, shown) : undefined,
    }).on('error', () => undefined);
    await once(secure, 'secureConnect', { signal });
    return secure;
  }
}

/** PgBouncer may run as another user, or in another folder. */
async function readIfAllowed(path: string): Promise<string | undefined> {
  return isAbsolute(path) ? readFile(path, 'utf8').catch(() => undefined) : undefined;
}

/** PostgreSQL logs nothing about a client that leaves when it is asked for its password. */
async function beginLogin(socket: Socket, client: NonNullable<ClientWay['client']>): Promise<Trial> {
  socket.write(startupMessage(client));
  const { type, body } = await firstMessage(socket);
  if (type === 'R') {
    const code = body.readInt32BE(0);
    if (code === 0) socket.write(TERMINATE);
    return { kind: 'passed', method: code === 0 ? undefined : (METHODS[code] ?? `the method ${code}`) };
  }
  if (type !== 'E') return { kind: 'failed', why: 'the program on this port is not PostgreSQL' };
  const fields = errorFields(body);
  const why = fields.get('M') ?? '';
  const cause = causeOfLogin({ message: why, code: fields.get('C'), routine: fields.get('R') });
  return { kind: isBusyState(fields.get('C')) ? 'busy' : 'refused', why, cause };
}
