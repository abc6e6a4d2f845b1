import { createHash, timingSafeEqual, X509Certificate } from 'node:crypto';
import { isIP } from 'node:net';
import { hostname } from 'node:os';
import type { PeerCertificate } from 'node:tls';
import * as grpc from '@grpc/grpc-js';
import { quote } from '../../domain/address.js';
import { PgcmError } from '../../domain/errors.js';
import type { Certificates, Pem } from '../../util/crypto/certificates.js';
import type { TlsHost } from '../../util/net/tls-host.js';

/**
 * Who may use the failover API. If neither a token nor certificates are set, everybody who can connect may use the API.
 */
export interface ApiAccess {
  /** Every call must contain this token. */
  readonly token?: string | undefined;
  readonly tls?: ApiTls | undefined;
}

/**
 * The TLS settings of the server. Only clients with a certificate signed by the CA can connect. The name in the
 * certificate decides what they may do.
 */
export interface ApiTls {
  readonly certificates: Certificates;
  /** Certificate names that may make any call. The name `*` matches every certificate that the CA has signed. */
  readonly operators: readonly string[];
  /** Certificate names that may only read the state of the cluster. */
  readonly readers: readonly string[];
  /** Whether the certificate belongs to a host that `pgcm remove` has removed. */
  readonly isRevoked?: ((commonName: string, certificate: X509Certificate) => Promise<boolean>) | undefined;
}

export interface ApiCaller {
  /** Identifies the caller in the log. */
  readonly name: string;
  readonly may: 'everything' | 'read';
}

/** The parts of a call that identify the caller. */
export type CallerCredentials = Pick<
  grpc.ServerUnaryCall<unknown, unknown>,
  'metadata' | 'getPeer' | 'getAuthContext'
>;

const ANYBODY = 'anybody';

/** The answers to these calls keep a host that was declared lost from electing a primary. */
const FOR_REMOVED_HOSTS: readonly string[] = ['recovery', 'record_seen'];

export function setToken(metadata: grpc.Metadata, token: string): void {
  metadata.set('authorization', `Bearer ${token}`);
}

/**
 * Identifies the caller, and decides what it may do.
 * @throws PgcmError `unauthenticated` if the token is missing or wrong, or if the certificate is missing
 * @throws PgcmError `forbidden` if neither `operators` nor `readers` contains a name from the certificate, or if
 * the certificate is revoked
 */
export async function callerOf(
  call: CallerCredentials,
  { token, tls }: ApiAccess,
  rpc = '',
): Promise<ApiCaller> {
  const host = hostOf(call.getPeer());
  if (token !== undefined) checkToken(call.metadata, token, host);
  if (tls === undefined) return { name: token === undefined ? ANYBODY : 'token', may: 'everything' };

  const certificate = call.getAuthContext().sslPeerCertificate;
  if (certificate === undefined) {
    throw new PgcmError(
      'unauthenticated',
      `${host} sent no client certificate: set api-tls-cert on ${host}. The certificate must be signed by the CA that ${hostname()} trusts (option api-tls-ca)`,
    );
  }
  const name = [certificate.subject.CN].flat()[0] ?? certificate.subjectaltname ?? certificate.fingerprint256;
  if (
    !FOR_REMOVED_HOSTS.includes(rpc) &&
    (await tls.isRevoked?.(name, new X509Certificate(certificate.raw))) === true
  ) {
    throw new PgcmError(
      'forbidden',
      `${hostname()} refuses the certificate of ${host}, because its host was removed from the cluster. To join again, run there: pgcm leave, and then pgcm join`,
    );
  }
  if (tls.operators.some((allowed) => isFor(certificate, allowed))) return { name, may: 'everything' };
  if (tls.readers.some((allowed) => isFor(certificate, allowed))) return { name, may: 'read' };
  throw new PgcmError(
    'forbidden',
    `the certificate of ${host} has the name ${quote(name)}. On ${hostname()}, neither api-operators nor api-readers lists this name`,
  );
}

/** @throws PgcmError `forbidden` if the caller has read-only access */
export function requireOperator({ name, may }: ApiCaller, rpc: string): void {
  if (may === 'everything') return;
  throw new PgcmError(
    'forbidden',
    `the certificate ${quote(name)} does not allow the call ${rpc}: add this name to api-operators on ${hostname()}`,
  );
}

/** @throws PgcmError `unauthenticated` if the API has neither a token nor certificates, so that any local user may call */
export function requireIdentity({ name }: ApiCaller, rpc: string): void {
  if (name !== ANYBODY) return;
  throw new PgcmError(
    'unauthenticated',
    `the call ${rpc} needs a protected API: set api-token-file or api-tls-* on ${hostname()}`,
  );
}

function checkToken(metadata: grpc.Metadata, token: string, host: string): void {
  const [sent] = metadata.get('authorization');
  if (sent === undefined) {
    throw new PgcmError(
      'unauthenticated',
      `this call needs a token: copy the token file (option api-token-file) from ${hostname()} to ${host}, and set api-token-file on ${host}`,
    );
  }
  // Compare in constant time to prevent timing attacks. Hashing first gives both values the same length.
  const hash = (text: string): Buffer => createHash('sha256').update(text).digest();
  if (timingSafeEqual(hash(String(sent)), hash(`Bearer ${token}`))) return;
  throw new PgcmError(
    'unauthenticated',
    `the token is wrong: ${host} and ${hostname()} need the same token in api-token or api-token-file`,
  );
}

/** The host of a peer. For `10.0.0.5:41234` and `::ffff:10.0.0.5:41234`, this is `10.0.0.5`. */
function hostOf(peer: string): string {
  return peer.replace(/:\d+$/, '').replace(/^::ffff:/, '');
}

function isFor(certificate: PeerCertificate, name: string): boolean {
  if (name === '*' || [certificate.subject.CN].flat().includes(name)) return true;
  const x509 = new X509Certificate(certificate.raw);
  if (isIP(name) !== 0) return x509.checkIP(name) !== undefined;
  return x509.checkHost(name, { subject: 'never', wildcards: false }) !== undefined;
}

/** If `tls` is set, clients must present a certificate signed by the CA. */
export function serverCredentials(tls: Pem | undefined): grpc.ServerCredentials {
  if (tls === undefined) return grpc.ServerCredentials.createInsecure();
  const { ca, cert, key } = tls;
  if (ca === undefined || cert === undefined || key === undefined) {
    throw new Error('a server needs a CA, a certificate and its key');
  }
  return grpc.ServerCredentials.createSsl(ca, [{ cert_chain: cert, private_key: key }], true);
}

export function clientCredentials(tls: Pem | undefined, { verify }: TlsHost): grpc.ChannelCredentials {
  if (tls === undefined) return grpc.credentials.createInsecure();
  return grpc.credentials.createSsl(tls.ca, tls.key, tls.cert, verify);
}
