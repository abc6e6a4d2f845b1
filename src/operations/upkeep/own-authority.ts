import { X509Certificate } from 'node:crypto';
import { PgcmError } from '../../domain/errors.js';
import type { Milliseconds } from '../../domain/time.js';
import {
  DATABASE_HOST,
  newKey,
  publicKeyOf,
  sign,
  type Authority,
} from '../../setup/certificates/certificates.js';
import { certificatesOfPem, endOf, hasIssued } from '../../util/crypto/chains.js';
import { chainFor, readPemFile } from '../../util/crypto/pem.js';
import { handshakeProblem } from '../../util/crypto/trial-handshake.js';

/** The CA of a site, as `pgcm certificates replace-ca` takes it. */

/** Hosts that join later can have any name and address. */
const ANY_HOST = ['localhost', '127.0.0.1', 'any-name.invalid', '192.0.2.1'];

/** Time for this replacement and for the next. After the end of the CA, none is possible. */
const LEAST_LIFE: Milliseconds = 7 * 24 * 3_600_000;

/** @throws PgcmError `usage` unless hosts could work with this CA */
export async function readOwnAuthority(files: Authority, signal: AbortSignal): Promise<Authority> {
  if (files.cert === '' || files.key === '')
    throw new PgcmError('usage', 'your own CA needs both --ca-cert and --ca-key');
  const [{ pem: all, damage }, { pem: key }] = [
    await readPemFile(files.cert, 'certificate', signal),
    await readPemFile(files.key, 'private key', signal),
  ];
  if (damage !== undefined) throw new PgcmError('usage', damage);
  const cert = chainFor(key, all)?.toString();
  if (cert === undefined)
    throw new PgcmError('usage', `${files.key} is not the private key of the certificate in ${files.cert}`);
  const authority = { cert, key: key.toString() };
  const problem = chainProblem(cert) ?? (await trialProblem(authority, signal));
  if (problem !== undefined) throw new PgcmError('usage', `${files.cert}: ${problem}`);
  return authority;
}

export function describeAuthority({ cert }: Authority): string {
  const end = new Date(Math.min(...certificatesOfPem(cert).map(endOf))).toISOString().slice(0, 10);
  return `The new CA is ${oneLine(new X509Certificate(cert).subject)}, and is valid until ${end}.`;
}

const oneLine = (name: string): string => name.replaceAll('\n', ', ');

/** etcd is written in Go, whose crypto/x509 refuses a whole file of CAs for a curve that it lacks, such as brainpool. */
const isKnownToEtcd = ({ publicKey }: X509Certificate): boolean =>
  publicKey.asymmetricKeyType !== 'ec' ||
  ['secp224r1', 'prime256v1', 'secp384r1', 'secp521r1'].includes(
    publicKey.asymmetricKeyDetails?.namedCurve ?? '',
  );

function chainProblem(cert: string): string | undefined {
  if (!new X509Certificate(cert).ca)
    return 'this is not the certificate of a CA. It needs CA:TRUE, and keyCertSign if it has a key usage';
  const chain = certificatesOfPem(cert);
  for (const one of chain) {
    if (Date.parse(one.validFrom) > Date.now() || endOf(one) < Date.now() + LEAST_LIFE)
      return `a certificate in it is valid only from ${one.validFrom} to ${one.validTo}. It must last for another week`;
    if (!isKnownToEtcd(one))
      return `etcd cannot use the key of ${oneLine(one.subject)}. pgcm needs a CA with a key of RSA, ECDSA (P-256, P-384 or P-521) or Ed25519`;
    // PostgreSQL's clients and PgBouncer accept only a chain that ends with a root.
    if (!chain.some((issuer) => hasIssued(issuer, one)))
      return `add the certificate of the CA above it: ${oneLine(one.issuer)}`;
  }
  return undefined;
}

/** A replacement cannot be taken back once it signs, so the CA first signs a certificate for a test. */
async function trialProblem(authority: Authority, signal: AbortSignal): Promise<string | undefined> {
  try {
    const key = newKey();
    const issued = await sign(
      authority,
      publicKeyOf(key),
      { commonName: DATABASE_HOST, addresses: ANY_HOST },
      signal,
    );
    const problem = await handshakeProblem(issued + authority.cert, key, signal);
    return problem && `a trial handshake with a certificate of this CA failed: ${problem.text}`;
  } catch (error) {
    if (!(error instanceof PgcmError) || error.code !== 'refused') throw error;
    return `${error.message}. pgcm needs a CA that may sign for servers and clients of any name`;
  }
}
