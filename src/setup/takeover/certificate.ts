import { resolve } from 'node:path';
import type { Host } from '../host.js';
import { readAuthority } from '../certificates/identity.js';
import { places } from '../places.js';
import type { System } from '../system.js';
import type { Existing } from './inspect.js';
import { platform } from '../../util/this-platform.js';

/**
 * - `none`: TLS is off.
 * - `cluster`: the certificate that pgcm has issued.
 * - `placeholder`: the self-signed certificate that Debian creates.
 * - `accepted`: the site's own, which the other hosts can verify.
 * - `foreign`: the site's own, which they cannot verify.
 */
export type Certificate = 'none' | 'cluster' | 'placeholder' | 'accepted' | 'foreign';

export const certificateFile = ({ settings, place }: Existing): string =>
  resolve(place.dataDirectory, settings['ssl_cert_file'] ?? '');

export async function certificateOf(
  system: System,
  existing: Existing,
  { address }: Host,
): Promise<Certificate> {
  const file = certificateFile(existing);
  if (existing.settings['ssl'] !== 'on') return 'none';
  if (file === places.postgresCert) return 'cluster';
  if (file === platform.placeholderCertificate) return 'placeholder';
  const authority = await readAuthority(system);
  if (authority === undefined) return 'foreign';
  const trust = ['-CAfile', '/dev/stdin', '-no-CApath', '-no-CAstore', '-untrusted', file];
  const args = ['verify', ...trust, '-purpose', 'sslserver', '-verify_ip', address, file];
  // The pipe of cat, unlike the socket that Node.js passes, can be opened as /dev/stdin.
  const verifies = await system.succeeds('sh', ['-c', 'cat | openssl "$@"', 'sh', ...args], {
    as: 'postgres',
    input: authority.cert,
  });
  return verifies ? 'accepted' : 'foreign';
}

/** Why the other hosts cannot use the server's own certificate. */
export function whyNotKept({ address }: Host): string {
  return `the other hosts accept only a certificate that the cluster's CA has signed for the address ${address}`;
}

export const KEPT_SETTINGS = `# Written by pgcm. PostgreSQL settings for this host only.
# This server keeps its own certificate, which pgcm does not renew.
ssl = on
`;
