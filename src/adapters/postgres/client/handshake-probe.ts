import { connect, type Socket } from 'node:net';
import type { Address } from '../../../domain/address.js';
import { PgcmError } from '../../../domain/errors.js';
import type { PrimaryProbe, ProbeFinding } from '../../../domain/routing/route-probe.js';
import type { Limit } from '../../../domain/time.js';
import { runWithDeadline } from '../../../util/time/deadline.js';
import { findingOf, findingOfError } from './probe-finding.js';

export interface HandshakeProbeOptions {
  readonly port: number;
  /**
   * The role and database for the login attempt. The probe works even if they do not exist in PostgreSQL, but
   * PostgreSQL may then write a line to its log for each probe.
   */
  readonly user: string;
  readonly database: string;
  readonly timeout: Limit;
}

/** If the first answer is longer than this many bytes, the server is not PostgreSQL. */
const LONGEST_ANSWER = 10_000;

const PROTOCOL_3 = 3 << 16;

/**
 * Checks whether PostgreSQL is up. Like pg_isready, the probe begins a login, and disconnects after the first answer.
 * If the server asks for a password, the probe concludes that the server accepts clients. See "Message Flow" and
 * "Message Formats" in PostgreSQL's manual.
 */
export class HandshakeProbe implements PrimaryProbe {
  readonly #options: HandshakeProbeOptions;

  constructor(options: HandshakeProbeOptions) {
    this.#options = options;
  }

  async find(address: Address, signal: AbortSignal): Promise<ProbeFinding> {
    const { port, timeout } = this.#options;
    const what = `beginning a login at ${address}, port ${port}`;
    const socket = connect({ host: address, port });
    try {
      return await runWithDeadline(what, timeout, signal, async () => {
        socket.write(startupMessage(this.#options));
        return findingIn(await firstMessage(socket), what);
      });
    } catch (error) {
      return findingOf(error);
    } finally {
      socket.destroy();
    }
  }
}

export function startupMessage({ user, database }: Pick<HandshakeProbeOptions, 'user' | 'database'>): Buffer {
  return startupPacket(['user', user, 'database', database, 'application_name', 'pgcm']);
}

/** @param parameters names and values, in turn */
export function startupPacket(parameters: readonly string[]): Buffer {
  const body = Buffer.from(`${parameters.join('\0')}\0\0`);
  const head = Buffer.alloc(8);
  head.writeInt32BE(head.length + body.length, 0);
  head.writeInt32BE(PROTOCOL_3, 4);
  return Buffer.concat([head, body]);
}

interface Message {
  readonly type: string;
  readonly body: Buffer;
}

export function firstMessage(socket: Socket): Promise<Message> {
  return new Promise((resolve, reject) => {
    let got = Buffer.alloc(0);
    socket.on('data', (chunk: Buffer) => {
      got = Buffer.concat([got, chunk]);
      if (got.length < 5) return;
      const length = got.readInt32BE(1);
      if (length < 4 || length > LONGEST_ANSWER) {
        reject(new PgcmError('invalid-answer', 'the program on this port is not PostgreSQL'));
      } else if (got.length > length) {
        resolve({ type: String.fromCharCode(got[0] ?? 0), body: got.subarray(5, length + 1) });
      }
    });
    socket.on('error', reject);
    socket.on('close', () =>
      reject(new PgcmError('unavailable', 'the server closed the connection before it sent an answer')),
    );
  });
}

function findingIn({ type, body }: Message, what: string): ProbeFinding {
  if (type === 'R') return { kind: 'accepts' };
  if (type !== 'E') return { kind: 'gone', why: `${what}: the program on this port is not PostgreSQL` };
  const fields = errorFields(body);
  return findingOfError(fields.get('C') ?? '', `${what}: ${fields.get('M') ?? 'an error without a message'}`);
}

/** The fields of an ErrorResponse, by their letters. */
export function errorFields(body: Buffer): ReadonlyMap<string, string> {
  const parts = body.toString('utf8').split('\0');
  return new Map(parts.map((field) => [field.charAt(0), field.slice(1)] as const));
}
