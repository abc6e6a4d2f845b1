import { createPrivateKey, X509Certificate } from 'node:crypto';
import { PgcmError } from '../../domain/errors.js';
import { editable } from '../files/editable-text.js';
import { LARGE_FILE, lineAt, readUserBytes } from '../files/user-file.js';

export type PemKind = 'certificate' | 'private key';

export interface PemFile {
  /** The certificates or the key of the file, in the one layout that OpenSSL accepts. */
  readonly pem: Buffer;
  /** Set if a later certificate is damaged, and was left out. The message begins with the path. */
  readonly damage: string | undefined;
}

const LABELS = { certificate: /^(TRUSTED )?CERTIFICATE$/, 'private key': /PRIVATE KEY$/ };

/** A block ends at the next marker, so that a block that was cut off does not swallow the following one. */
const BLOCK = /-----BEGIN ([A-Z0-9 ]+)-----([^]*?)(?:(-----END \1-----)|(?=-----BEGIN )|$)/g;

/**
 * Reads a PEM file, however it was pasted together: indented, joined without a line break, with text between the blocks,
 * or with a key and certificates in one file.
 * @throws PgcmError `usage`. The message begins with the path.
 */
export async function readPemFile(path: string, kind: PemKind, signal?: AbortSignal): Promise<PemFile> {
  return pemIn(await readUserBytes(path, { limit: LARGE_FILE, ...(signal && { signal }) }), path, kind);
}

/** Like readPemFile(), for the content of the file `path`. */
export function pemIn(bytes: Buffer, path: string, kind: PemKind): PemFile {
  const { text } = editable(bytes);
  const refuse = (why: string): PgcmError => new PgcmError('usage', `${path}: ${why}`);
  const found = [...text.matchAll(BLOCK)].filter(([, label = '']) => LABELS[kind].test(label));
  const blocks = kind === 'certificate' ? found : found.slice(0, 1);
  const [first] = blocks;
  if (first === undefined)
    throw refuse(`does not contain a ${kind} in PEM format${ifDer(bytes, path, kind)}`);
  if (/ENCRYPTED PRIVATE|Proc-Type:.*ENCRYPTED/.test(first[0])) {
    throw refuse(
      `the private key is encrypted, and pgcm cannot ask for a passphrase. To decrypt it, run: openssl pkey -in ${path} -out NEW-FILE`,
    );
  }
  if (first[1] === 'OPENSSH PRIVATE KEY') throw refuse('this is a key for SSH, not the key of a certificate');
  const clean = blocks.map(([, label = '', body = '', end]) => end && cleanBlock(label, body));
  const damaged = blocks.find((_, at) => clean[at] === undefined || (at === 0 && !parses(clean[0], kind)));
  const why =
    damaged && `the ${kind} in line ${lineAt(text, damaged.index)} is damaged or cut off: copy it again`;
  if (damaged === first) throw refuse(why ?? '');
  return { pem: Buffer.from(clean.join('')), damage: why && `${path}: ${why}` };
}

/** Returns undefined unless the body is the Base64 form of a whole DER sequence. */
function cleanBlock(label: string, body: string): string | undefined {
  // A value from JSON or YAML may have \n as two characters.
  const base64 = body.replace(/\\[nr]|\s/g, '');
  if (!/^[A-Za-z0-9+/]+={0,2}$/.test(base64) || !isDer(Buffer.from(base64, 'base64'))) return undefined;
  return `-----BEGIN ${label}-----\n${base64.replace(/.{1,64}/g, '$&\n')}-----END ${label}-----\n`;
}

function isDer(bytes: Buffer): boolean {
  const [tag, size = 0] = bytes;
  const digits = size > 0x80 ? size - 0x80 : 0;
  if (tag !== 0x30 || digits > 3 || bytes.length < 2 + digits) return false;
  return bytes.length >= 2 + digits + (digits === 0 ? size : bytes.readUIntBE(2, digits));
}

function ifDer(bytes: Buffer, path: string, kind: PemKind): string {
  if (bytes.length < 40 || !bytes.some((byte) => byte < 9) || !isDer(bytes)) return '';
  const tool = kind === 'certificate' ? 'x509' : 'pkey';
  return `. It is a binary file, such as DER or PKCS #12. For DER, run: openssl ${tool} -inform DER -in ${path} -out NEW-FILE`;
}

function parses(pem: string | undefined, kind: PemKind): boolean {
  try {
    if (kind === 'certificate') new X509Certificate(pem ?? '');
    else createPrivateKey(pem ?? '');
    return true;
  } catch {
    return false;
  }
}

/**
 * Returns the chain with the certificate of `key` in front, where OpenSSL expects it. Returns undefined if the key
 * belongs to none of the certificates.
 */
export function chainFor(key: Buffer, chain: Buffer): Buffer | undefined {
  const privateKey = createPrivateKey(key);
  const blocks = chain.toString().split(/(?=-----BEGIN )/);
  const own = blocks.find(
    (block) => parses(block, 'certificate') && new X509Certificate(block).checkPrivateKey(privateKey),
  );
  return own === undefined ? undefined : Buffer.from([own, ...blocks.filter((one) => one !== own)].join(''));
}
