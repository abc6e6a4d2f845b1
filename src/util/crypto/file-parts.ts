import { createPrivateKey, X509Certificate } from 'node:crypto';
import { type DerValue, firstValue, membersOf } from './der.js';

/**
 * Divides a file of certificates and keys into its parts. A part is recognised by its content, because mail programs and
 * editors change the BEGIN lines, and `cat` joins files of any format. Each byte belongs to a part, or is plain text.
 */

type Content =
  | { readonly kind: 'certificate' | 'private key'; readonly pem: string }
  | { readonly kind: 'damaged'; readonly was: 'certificate' | 'private key' }
  | { readonly kind: 'encrypted key' | 'unknown' }
  /** `isLegacy`: encrypted with RC2 or RC4, which OpenSSL 3 reads only with its legacy provider. */
  | { readonly kind: 'pkcs12'; readonly isLegacy: boolean }
  /** It has no certificate, like a CRL. `label` is that of its BEGIN line. */
  | { readonly kind: 'other'; readonly label: string };

/** Text has a line, and binary data a byte. Both count from 1. */
type Place = { readonly line: number } | { readonly byte: number };

export type FilePart = Content & { readonly place: Place };

const SEQUENCE = 0x30;

/** The first bytes of a certificate and of a PKCS #7 bundle, in hexadecimal. */
const CERTIFICATE_START = /^308(1..|2....)308[12]/;
const PKCS7_START = /^30(80|81..|82....|83......|[0-7].)06092a864886f70d010702/;
const PKCS12_START = /^30(80|82....|83......)02010330/;
const LEGACY_CIPHERS = ['01', '02', '05', '06'].map((last) =>
  Buffer.from(`2a864886f70d010c01${last}`, 'hex'),
);

const startOf = (bytes: Buffer): string => bytes.toString('hex', 0, 16);

export function partsOf(bytes: Buffer): readonly FilePart[] {
  const raw = bytes.toString('latin1');
  const parts: (readonly FilePart[])[] = [];
  let [done, line] = [0, 1];
  const readText = (end: number): void => {
    // Without its NUL bytes, the ASCII of UTF-16 is ASCII, wherever in the file that encoding begins.
    const text = raw.slice(done, end).replaceAll('\0', '');
    parts.push(partsOfText(text, line));
    line += lineBreaksIn(text);
  };
  // The tag SEQUENCE is the digit 0. In text, no length of the long form follows it.
  for (const { index } of raw.matchAll(/^0|0[\x80-\x83]/g)) {
    const found = index < done ? undefined : recognise(bytes.subarray(index));
    if (found === undefined) continue;
    readText(index);
    parts.push(found.contents.map((content) => ({ ...content, place: { byte: index + 1 } })));
    done = index + found.size;
  }
  readText(raw.length);
  return parts.flat();
}

const lineBreaksIn = (text: string): number => text.match(/\r\n?|\n/g)?.length ?? 0;

interface Recognised {
  readonly contents: readonly Content[];
  readonly size: number;
}

/** What the DER at the start of `bytes` is. Of a damaged certificate, only the start is taken. */
function recognise(bytes: Buffer): Recognised | undefined {
  const value = bytes[0] === SEQUENCE ? firstValue(bytes) : undefined;
  const contents = value && contentsOf(value);
  if (value && contents) return { contents, size: value.bytes.length };
  const wasCertificate = [CERTIFICATE_START, PKCS7_START, PKCS12_START].some((one) =>
    one.test(startOf(bytes)),
  );
  return wasCertificate ? { contents: [{ kind: 'damaged', was: 'certificate' }], size: 6 } : undefined;
}

function contentsOf(value: DerValue): readonly Content[] | undefined {
  const { bytes } = value;
  const members = membersOf(value);
  if (members.length < 2) return undefined;
  if (PKCS12_START.test(startOf(bytes)))
    return [{ kind: 'pkcs12', isLegacy: LEGACY_CIPHERS.some((oid) => bytes.includes(oid)) }];
  if (PKCS7_START.test(startOf(bytes))) {
    const fields = membersOf(membersOf(members[1])[0]);
    const tagged = (tag: number): readonly DerValue[] => membersOf(fields.find((one) => one.tag === tag));
    const contents = [
      ...tagged(0xa0).map(
        (one): Content => certificate(one.bytes) ?? { kind: 'damaged', was: 'certificate' },
      ),
      ...tagged(0xa1).map((): Content => ({ kind: 'other', label: 'X509 CRL' })),
    ];
    return contents.length > 0 ? contents : undefined;
  }
  const content = certificate(bytes) ?? privateKey(bytes) ?? otherSigned(members);
  return content && [content];
}

const armored = (label: string, der: Buffer): string =>
  `-----BEGIN ${label}-----\n${der.toString('base64').replace(/.{1,64}/g, '$&\n')}-----END ${label}-----\n`;

function certificate(der: Buffer, label = 'CERTIFICATE'): Content | undefined {
  const pem = armored(label, der);
  try {
    new X509Certificate(pem);
    return { kind: 'certificate', pem };
  } catch {
    return undefined;
  }
}

function privateKey(der: Buffer): Content | undefined {
  for (const type of ['pkcs8', 'pkcs1', 'sec1'] as const) {
    try {
      const key = createPrivateKey({ key: der, format: 'der', type });
      return { kind: 'private key', pem: key.export({ type: 'pkcs8', format: 'pem' }).toString() };
    } catch (error) {
      if ((error as { code?: string }).code === 'ERR_MISSING_PASSPHRASE') return { kind: 'encrypted key' };
    }
  }
  return undefined;
}

/** A request and a CRL begin like a certificate. A request ends with its attributes, and a CRL has a bare time. */
function otherSigned([signed]: readonly DerValue[]): Content | undefined {
  const tags = membersOf(signed).map(({ tag }) => tag);
  if (tags.includes(0x17) || tags.includes(0x18)) return { kind: 'other', label: 'X509 CRL' };
  return tags.length === 4 && tags[3] === 0xa0 ? { kind: 'other', label: 'CERTIFICATE REQUEST' } : undefined;
}

/** What comes between the lines of Base64: indentation, the quoting of mails and of strings, and non-ASCII spaces. */
const FILLER = String.raw`\s>|"',\\\x80-\xff`;
const FILLERS = new RegExp(`[${FILLER}]`, 'g');

/** A SEQUENCE in Base64 begins with these letters. The bound keeps a mail with a large attachment quick to read. */
const BASE64_RUN = new RegExp(`M[A-I][A-Za-z0-9+/${FILLER}]{0,100000}`, 'y');

/** A block ends at the next BEGIN line, so that a block that was cut off does not swallow the following one. */
const BLOCK = /-----BEGIN ([A-Z0-9 ]+)-----([^]*?)(?:(END \1)|(?=-----BEGIN )|$)/;

/** A block, or Base64 that lacks a correct BEGIN line, or the first bytes of a BEGIN line at the end of the file. */
const TEXT_PART = new RegExp(
  `${BLOCK.source}|MI[GI][A-Za-z0-9+/]*|[A-Za-z0-9+/]{40,}|(-----BEG[A-Z ]*-{0,4}$)`,
  'g',
);

function partsOfText(original: string, firstLine: number): readonly FilePart[] {
  // A value from JSON or YAML may have \n as two characters.
  const text = original.replace(/\\[nr]/g, '  ');
  const parts: FilePart[] = [];
  let [done, line] = [0, firstLine];
  const take = (end: number, contents: readonly Content[]): void => {
    for (const content of contents) parts.push({ ...content, place: { line } });
    line += lineBreaksIn(text.slice(done, end));
    done = end;
  };
  const skipTo = (end: number): void =>
    take(end, isBinary(text.slice(done, end)) ? [{ kind: 'unknown' }] : []);
  const search = new RegExp(TEXT_PART);
  for (let match = search.exec(text); match !== null; match = search.exec(text)) {
    const [whole, label, body = '', end, stump] = match;
    const found =
      label === undefined && stump === undefined
        ? bareBase64(text, match.index, whole)
        : { contents: blockContents(label ?? 'CERTIFICATE', end && body), size: whole.length };
    if (found === undefined) continue;
    skipTo(match.index);
    take(match.index + found.size, found.contents);
    search.lastIndex = done;
  }
  skipTo(text.length);
  return parts;
}

/** Text in UTF-16 has one or two of these bytes, for the alphabet that it uses. */
// oxlint-disable-next-line no-control-regex
const isBinary = (text: string): boolean => new Set(text.match(/[\x01-\x08\x0e-\x12\x15-\x17]/g)).size > 3;

/** @param body undefined if the END line is missing */
function blockContents(label: string, body: string | undefined): readonly Content[] {
  const base64 = body?.replace(/[^A-Za-z0-9+/=]{1,200}$/, '').replace(FILLERS, '') ?? '';
  const der = Buffer.from(/^[A-Za-z0-9+/]+={0,2}$/.test(base64) ? base64 : '', 'base64');
  const isKey = label.endsWith('PRIVATE KEY') && label !== 'OPENSSH PRIVATE KEY';
  if (isKey && /ENCRYPTED PRIVATE|Proc-Type:.*ENCRYPTED/.test(label + (body ?? '')))
    return [{ kind: 'encrypted key' }];
  // After the certificate come OpenSSL's trust settings, which can also forbid a use of that CA.
  const trusted = label === 'TRUSTED CERTIFICATE' ? certificate(der, label) : undefined;
  if (trusted !== undefined) return [trusted];

  const contents: Content[] = [];
  let rest = der;
  for (let found = recognise(rest); found !== undefined; found = recognise(rest)) {
    contents.push(...found.contents);
    rest = rest.subarray(found.size);
  }
  if (contents.length > 0) return rest.length > 0 ? [...contents, { kind: 'unknown' }] : contents;
  if (isKey) return [{ kind: 'damaged', was: 'private key' }];
  return /CERTIFICATE$|PKCS|CMS/.test(label)
    ? [{ kind: 'damaged', was: 'certificate' }]
    : [{ kind: 'other', label }];
}

/** The length in the DER tells where the Base64 ends, and the text goes on. @returns undefined for a word of the text */
function bareBase64(text: string, at: number, word: string): Recognised | undefined {
  BASE64_RUN.lastIndex = at;
  const run = BASE64_RUN.exec(text)?.[0] ?? '';
  const found = recognise(Buffer.from(run.replace(FILLERS, ''), 'base64'));
  if (found === undefined) {
    // A fingerprint is shorter, or hexadecimal.
    const isData = word.length >= 60 && /[G-Z]/.test(word) && /[g-z]/.test(word);
    return isData ? { contents: [{ kind: 'unknown' }], size: word.length } : undefined;
  }
  let size = 0;
  for (let digits = Math.ceil((found.size * 4) / 3); digits > 0 && size < run.length; size += 1)
    if (/[A-Za-z0-9+/]/.test(run.charAt(size))) digits -= 1;
  return { contents: found.contents, size };
}
