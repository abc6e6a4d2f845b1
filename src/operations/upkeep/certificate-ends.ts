import { resolve } from 'node:path';
import type { CertificateEnd } from '../../domain/operations/upkeep.js';
import { hostAndPort } from '../../domain/address.js';
import { readSecrets } from '../../setup/certificates/cluster-secrets.js';
import { places } from '../../setup/places.js';
import { readAs } from '../../setup/programs/postgres-files.js';
import { configured } from '../../setup/programs/postmaster.js';
import type { System } from '../../setup/system.js';
import { authorityEnd, certificatesOfPem, endOf } from '../../util/crypto/chains.js';
import { KEPT_SETTINGS } from '../../setup/takeover/certificate.js';
import type { Milliseconds } from '../../domain/time.js';
import { commonNameOf, DATABASE_HOST } from '../../setup/certificates/certificates.js';
import { exec } from '../../util/exec.js';
import type { ThisHost } from './this-host.js';

const TIMEOUT: Milliseconds = 5_000;

/**
 * The certificate that PostgreSQL shows, with its chain. While it does not answer, the one that it would show. The file
 * can be newer than what a running server has loaded.
 */
export async function serverCertificate({ system, address, signal }: ThisHost): Promise<string | undefined> {
  const secrets = await readSecrets(system);
  if (secrets === undefined) return undefined;
  const { dataDirectory, port } = secrets.place;
  const args = ['s_client', '-showcerts', '-starttls', 'postgres', '-connect', hostAndPort(address, port)];
  const { stdout } = await exec('openssl', args, { signal, timeout: TIMEOUT });
  if (certificatesOfPem(stdout).length > 0) return certificatesOfPem(stdout).join('');
  if ((await system.read(places.postgresSettings)) !== KEPT_SETTINGS) return system.read(places.postgresCert);
  const file = resolve(dataDirectory, await configured(system, secrets, 'ssl_cert_file'));
  return (await readAs(system, 'postgres', file)).toString();
}

export async function certificateEnds(
  system: Pick<System, 'read'>,
  server: string | undefined,
): Promise<readonly CertificateEnd[]> {
  const [trusted, own] = [await system.read(places.ca), await system.read(places.cert)];
  const end = (pem: string | undefined): number | undefined => certificatesOfPem(pem).map(endOf)[0];
  const kept = server !== undefined && commonNameOf(server) !== DATABASE_HOST ? server : undefined;
  const chainEnd = (pem: string | undefined, above?: string): number | undefined => {
    const first = end(pem);
    return first && Math.min(first, authorityEnd(pem, above)?.getTime() ?? first);
  };
  const site = await system.read(places.siteCert);
  const [shown] = certificatesOfPem(site);
  const start = shown !== undefined &&
    endOf(shown) === chainEnd(site) && { starts: new Date(shown.validFrom).toISOString() };
  const ends = [
    ['ca', authorityEnd(own, trusted)?.getTime()],
    ['host', end(own)],
    ['server', chainEnd(kept, trusted)],
    ['localhost', end(await system.read(places.localCert))],
    ['clients', chainEnd(site)],
  ] as const;
  return ends.flatMap(([kind, at]) =>
    at === undefined ? [] : [{ kind, expires: new Date(at).toISOString(), ...(kind === 'clients' && start) }],
  );
}
