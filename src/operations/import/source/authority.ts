import { X509Certificate } from 'node:crypto';
import type { DetailedPeerCertificate, TLSSocket } from 'node:tls';
import { newClient } from '../../../adapters/postgres/client/login.js';
import { type SourceUri, SYSTEM_CAS } from './uri.js';
import { readPemFile, warningsOf } from '../../../util/crypto/pem.js';
import { PgcmError } from '../../../domain/errors.js';
import { MOST_AUTHORITY_BYTES, type ImportSource } from '../../../domain/operations/import.js';
import { sourceLogin, LOGIN_LIMIT, describeLogin } from '../servers.js';
import { systemBundle } from '../../../util/crypto/system-cas.js';

/** The certificates with which all hosts check the source. Each host can read them, so a key in the file stays behind. */
export async function readAuthority(
  uri: SourceUri,
  signal: AbortSignal,
  warn: (text: string) => void = () => undefined,
): Promise<string> {
  if (uri.caFile === '') return '';
  const path = uri.caFile === SYSTEM_CAS ? systemBundle() : uri.caFile;
  const file = await readPemFile(path, 'certificate', signal);
  for (const text of warningsOf(file)) warn(text);
  const bundle = file.pem.toString();
  if (bundle.length <= MOST_AUTHORITY_BYTES) return bundle;
  // A service's bundle for all its regions does not fit into etcd.
  const chain = await chainOf({ ...uri, authority: bundle }, path);
  const all = new Set(bundle.split(/(?=-----BEGIN )/));
  return [...all].filter((one) => chain.includes(new X509Certificate(one).fingerprint256)).join('');
}

/** The CAs of this host that vouch for the source and its name. @throws PgcmError if none does */
export async function systemAuthority(uri: SourceUri, signal: AbortSignal): Promise<string> {
  const strict: SourceUri = { ...uri, tls: 'verify-full', caFile: SYSTEM_CAS };
  const authority = await readAuthority(strict, signal);
  await chainOf({ ...strict, authority }, systemBundle());
  return authority;
}

/** The fingerprints of the source's certificate and of its issuers. The connection ends before the login. */
async function chainOf(source: ImportSource, path: string): Promise<readonly string[]> {
  const session = newClient({ ...sourceLogin(source, ''), database: 'postgres' });
  const { connection } = session.client.on('error', () => undefined);
  const chain: string[] = [];
  connection.once('sslconnect', () => {
    const socket = connection.stream as TLSSocket;
    socket.once('secureConnect', () => {
      let one: DetailedPeerCertificate | undefined = socket.getPeerCertificate(true);
      for (
        ;
        one !== undefined && !chain.includes(one.fingerprint256);
        one = one.issuerCertificate as DetailedPeerCertificate | undefined
      )
        chain.push(one.fingerprint256);
      session.close();
    });
  });
  await session.connect(LOGIN_LIMIT).catch((error: unknown) => {
    if (chain.length === 0)
      throw new PgcmError(
        'refused',
        `checking the source ${source.host} with the CAs in ${path}: ${describeLogin(error)}`,
      );
  });
  return chain;
}
