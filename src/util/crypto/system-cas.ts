import { readFile } from 'node:fs/promises';
import { env } from 'node:process';
import { createSecureContext, rootCertificates, type SecureContext } from 'node:tls';
import { platform } from '../this-platform.js';

/** The file with the CAs that this host trusts. Node.js itself trusts only a built-in list. */
export const systemBundle = (): string => env['SSL_CERT_FILE'] ?? platform.caBundle;

/** A context takes megabytes outside the heap, so it is built again only if a file has changed. */
let last: { readonly bundles: string; readonly context: SecureContext } | undefined;

/** Trusts the host's CAs, and all that Node.js trusts by default. */
export async function trustingSystem(): Promise<SecureContext> {
  const files = [systemBundle(), env['NODE_EXTRA_CA_CERTS'] ?? ''];
  const bundles = await Promise.all(files.map((file) => readFile(file, 'utf8').catch(() => '')));
  if (last?.bundles !== bundles.join())
    last = {
      bundles: bundles.join(),
      context: createSecureContext({ ca: [...rootCertificates, ...bundles] }),
    };
  return last.context;
}
