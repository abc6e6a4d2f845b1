import { X509Certificate } from 'node:crypto';
import { request as httpsRequest } from 'node:https';
import { connect, type ConnectionOptions, type PeerCertificate } from 'node:tls';
import type { z } from 'zod';
import { describeError, PgcmError } from '../../domain/errors.js';
import type { Milliseconds } from '../../domain/time.js';
import { runWithDeadline } from '../../util/time/deadline.js';
import { tooOld } from '../../util/version.js';
import { DATABASE_HOST } from '../certificates/certificates.js';
import { jsonIn, refusal } from './join-protocol.js';
import { ports } from '../places.js';
import { isFrom, type Token } from './tokens.js';

const TIMEOUT: Milliseconds = 15_000;

/** The CA certificate of the cluster, and the certificate of this host if it has one. */
export interface Identity {
  readonly ca: string;
  readonly cert?: string;
  readonly key?: string;
}

/**
 * Asks a database host for its CA certificate, and checks the certificate against the fingerprint in the join token.
 * This check ensures that the secret part of the token is never sent to a server outside the cluster.
 * @throws PgcmError with the code `unavailable` (no connection), or `refused` (the host belongs to another cluster)
 */
export async function findAuthority(host: string, token: Token, signal: AbortSignal): Promise<string> {
  const chain = await runWithDeadline(`connecting to ${host}`, TIMEOUT, signal, (on) => peerChain(host, on));
  const authority = chain.find((certificate) => isFrom(token, certificate));
  if (authority !== undefined) return authority;
  throw new PgcmError(
    'refused',
    `the token does not match ${host}: the host belongs to another cluster, or a different server answers at its address. Run on ${host}: pgcm token`,
  );
}

function peerChain(host: string, signal: AbortSignal): Promise<readonly string[]> {
  return new Promise((resolve, reject) => {
    // The server cannot be verified yet, because this host does not have the cluster's CA certificate. Skipping the
    // verification is safe: this connection sends no secret, and only reads the server's certificates.
    const socket = connect({ host, port: ports.join, rejectUnauthorized: false }, () => {
      const chain: string[] = [];
      let next: Partial<ReturnType<typeof socket.getPeerCertificate>> | undefined =
        socket.getPeerCertificate(true);
      while (next?.raw !== undefined) {
        const pem = new X509Certificate(next.raw).toString();
        if (chain.includes(pem)) break;
        chain.push(pem);
        next = (next as { issuerCertificate?: PeerCertificate }).issuerCertificate;
      }
      socket.destroy();
      resolve(chain);
    });
    socket.once('error', (error) => reject(unreachable(host, error)));
    signal.addEventListener('abort', () => socket.destroy(), { once: true });
  });
}

/**
 * Sends a request to the join service of a database host.
 * @throws PgcmError with the code `refused` if the host rejects the request
 */
export async function ask<T>(
  { host, path }: { readonly host: string; readonly path: '/join' | '/renew' | '/login' },
  body: object,
  answer: z.ZodType<T>,
  identity: Identity,
  signal: AbortSignal,
): Promise<T> {
  const { status, text } = await runWithDeadline(`asking ${host}`, TIMEOUT, signal, (on) =>
    post(host, path, JSON.stringify(body), identity, on),
  );
  const value = jsonIn(text);
  if (status === 200) {
    const { data, error } = answer.safeParse(value);
    if (error === undefined) return data;
    const where = error.issues[0]?.path.join('.') ?? '';
    // Only release 0.1.0 lacks this field. `requireRecentDaemons` finds the later ones.
    if (where === 'namespace') throw tooOld([host]);
    throw new PgcmError(
      'refused',
      `this host does not understand the answer of ${host}${where && ` (field ${where})`}. Install the same version of pgcm on both hosts`,
    );
  }
  const { data } = refusal.safeParse(value);
  throw new PgcmError('refused', `${host} says: ${data?.error ?? `status ${status}`}`);
}

function post(
  host: string,
  path: string,
  body: string,
  identity: Identity,
  signal: AbortSignal,
): Promise<{ readonly status: number; readonly text: string }> {
  const tls: ConnectionOptions = {
    ...identity,
    // Send the token only to a database host. Checking the CA is not enough, because the same CA signs the certificates
    // of application hosts.
    checkServerIdentity: (_host, { subject }) =>
      [subject.CN].flat().includes(DATABASE_HOST) ? undefined : new Error('this is not a database host'),
  };
  return new Promise((resolve, reject) => {
    const target = { host, port: ports.join, path, method: 'POST', agent: false, signal };
    const request = httpsRequest({ ...target, ...tls }, (response) => {
      let text = '';
      response.setEncoding('utf8').on('data', (chunk: string) => (text += chunk));
      response.on('end', () => resolve({ status: response.statusCode ?? 0, text }));
      response.on('error', reject);
    });
    request.on('error', (error) => reject(unreachable(host, error)));
    request.end(body);
  });
}

function unreachable(host: string, cause: unknown): PgcmError {
  return new PgcmError(
    'unavailable',
    `cannot connect to ${host}, port ${ports.join}: ${describeError(cause)}. Check that ${host} is a database host of the cluster. Run on ${host}: systemctl status pgcm-join.socket`,
    { cause },
  );
}
