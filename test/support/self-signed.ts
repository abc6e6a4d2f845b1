import { execFileSync } from 'node:child_process';

/** A new certificate with this common name, and its key, as PEM. */
export function selfSigned(name: string): { readonly cert: string; readonly key: string } {
  const newKey = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:prime256v1', '-nodes', '-keyout', '-'];
  const both = execFileSync('openssl', ['req', '-x509', ...newKey, '-subj', `/CN=${name}`], {
    encoding: 'utf8',
    stdio: 'pipe',
  });
  const [key = '', cert = ''] = both.split(/(?=-----BEGIN )/);
  return { cert, key };
}
