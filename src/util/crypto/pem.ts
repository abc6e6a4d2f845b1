import { createPrivateKey } from 'node:crypto';
import { PgcmError } from '../../domain/errors.js';
import { LARGE_FILE, readUserBytes } from '../files/user-file.js';
import { shellWord } from '../text/shell-word.js';
import { certificatesOfPem } from './chains.js';
import { type FilePart, partsOf } from './file-parts.js';

export type PemKind = 'certificate' | 'private key';

/** Each message begins with the path. */
export interface PemFile {
  /** The certificates or the key of the file, in the one layout that OpenSSL accepts. */
  readonly pem: Buffer;
  /** Set if a certificate cannot be read, and was left out. */
  readonly damage: string | undefined;
  /** Set if data of an unknown format was left out. */
  readonly unknown?: string;
  /** Set if something else than a certificate or a key was left out, such as a CRL. */
  readonly unused?: string;
}

/** What a user must be told about a file that pgcm uses all the same. */
export const warningsOf = ({ damage, unknown, unused }: PemFile): readonly string[] =>
  [damage, unknown, unused].filter((one) => one !== undefined);

/**
 * Reads the certificates or the key of a file, however it was put together from PEM, DER and PKCS #7.
 * @throws PgcmError `usage`. The message begins with the path.
 */
export async function readPemFile(path: string, kind: PemKind, signal?: AbortSignal): Promise<PemFile> {
  return pemIn(await readUserBytes(path, { limit: LARGE_FILE, ...(signal && { signal }) }), path, kind);
}

/** Like readPemFile(), for the content of the file `path`. */
export function pemIn(bytes: Buffer, path: string, kind: PemKind): PemFile {
  const parts = partsOf(bytes);
  const tell = (part: FilePart | undefined): string | undefined =>
    part && `${path}: ${whyUnused(part, path, kind)}`;
  const read = parts.flatMap((part) => (part.kind === kind ? part.pem : []));
  const damage = tell(parts.find((part) => hides(part, kind)));
  const unknown = tell(parts.find((part) => part.kind === 'unknown'));
  const other = parts.find((part) => part.kind === 'other' && !part.label.endsWith('PARAMETERS'));
  const [first] = read;
  if (first === undefined) {
    const hint = other ?? parts.find((part) => part.kind === 'unknown');
    const why = hint === undefined ? '' : `: ${whyUnused(hint, path, kind)}`;
    throw new PgcmError('usage', damage ?? `${path}: does not contain a ${kind} in PEM format${why}`);
  }
  if (kind === 'private key') return { pem: Buffer.from(first), damage: undefined };
  const unused = tell(other);
  return { pem: Buffer.from(read.join('')), damage, ...(unknown && { unknown }), ...(unused && { unused }) };
}

const hides = (part: FilePart, kind: PemKind): boolean =>
  part.kind === 'pkcs12' ||
  (part.kind === 'damaged' && part.was === kind) ||
  (part.kind === 'encrypted key' && kind === 'private key');

function whyUnused(part: FilePart, path: string, kind: PemKind): string {
  const { place } = part;
  const where = 'line' in place ? `in line ${place.line}` : `at byte ${place.byte}`;
  const file = shellWord(path);
  if (part.kind === 'damaged') return `the ${part.was} ${where} is damaged or cut off: copy it again`;
  if (part.kind === 'encrypted key')
    return `the private key is encrypted, and pgcm cannot ask for a passphrase. To write only the key, decrypted, run: openssl pkey -in ${file} -out NEW-FILE`;
  if (part.kind === 'other')
    return part.label === 'OPENSSH PRIVATE KEY'
      ? 'this is a key for SSH, not the key of a certificate'
      : `pgcm does not use the ${part.label} ${where}`;
  if (part.kind !== 'pkcs12')
    return `the data ${where} is not PEM, DER or PKCS #7. Remove it, or convert it. If it is a ${kind} in Base64, save it as PART, and run: grep -viE '(BEGIN|END) ' PART | base64 -di | openssl ${kind === 'certificate' ? 'x509' : 'pkey'} -inform DER -out NEW-FILE`;
  // Unlike openssl x509, this keeps the CAs of the chain. Without -legacy, OpenSSL 3 cannot decrypt RC2.
  const command = `openssl pkcs12 -legacy -noenc -out NEW-FILE -in ${'byte' in place && place.byte === 1 ? file : 'PFX-FILE'}`;
  return `the data ${where} is PKCS #12 (.pfx), and pgcm cannot ask for its passphrase. To write one file that serves as both the certificate and the key, run: ${command}`;
}

/**
 * Returns the chain with the certificate of `key` in front, where OpenSSL expects it. Returns undefined if the key
 * belongs to none of the certificates.
 */
export function chainFor(key: Buffer, chain: Buffer): Buffer | undefined {
  const privateKey = createPrivateKey(key);
  const all = certificatesOfPem(chain);
  const own = all.find((one) => one.checkPrivateKey(privateKey));
  return own && Buffer.from([own, ...all.filter((one) => one !== own)].join(''));
}
