import { createPrivateKey, type X509Certificate } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { createSecureContext } from 'node:tls';
import { describeError, PgcmError } from '../../domain/errors.js';
import { certificatesOfPem, endOf, hasIssued } from './chains.js';
import { readPemFile } from './pem.js';
import { systemBundle } from './system-cas.js';

export interface ServerFiles {
  readonly cert: string;
  readonly key: string;
}

export interface ServerChain {
  readonly own: X509Certificate;
  /** `own`, and then the CAs above it, in PEM format. */
  readonly chain: string;
  readonly key: string;
}

const SERVER_AUTH = '1.3.6.1.5.5.7.3.1';

/**
 * Reads a certificate and its key, and checks that a server can start with them and that clients can verify them.
 * @param former the chain that clients have got so far
 * @throws PgcmError `usage`. The message begins with a path.
 */
export async function readServerChain(
  files: ServerFiles,
  former: string | undefined,
  now: number = Date.now(),
): Promise<ServerChain> {
  const refuse = (why: string): PgcmError => new PgcmError('usage', `${files.cert}: ${why}`);
  const { pem, damage } = await readPemFile(files.cert, 'certificate');
  if (damage !== undefined) throw new PgcmError('usage', damage);
  const key = (await readPemFile(files.key, 'private key')).pem.toString();
  const all = certificatesOfPem(pem).toSorted((one, other) => endOf(other) - endOf(one));
  const valid = all.filter((one) => whyNotValid(one, now) === undefined);
  const privateKey = createPrivateKey(key);
  const own = [...valid, ...all].find((one) => one.checkPrivateKey(privateKey));
  if (own === undefined)
    throw new PgcmError('usage', `${files.key} is not the private key of the certificate in ${files.cert}`);
  const why = whyNotValid(own, now) ?? whyNotForServers(own);
  if (why !== undefined) throw refuse(`the certificate ${why}`);

  const chain = withIssuers(own, valid);
  const gap = strayAuthority(chain, all, now) ?? lostAuthority(chain, former);
  if (gap !== undefined && !(await reachesRoot(chain))) throw refuse(gap);
  try {
    // This is the level of Debian's OpenSSL. That of Node.js can be lower.
    createSecureContext({ cert: chain.join(''), key, ciphers: 'DEFAULT:@SECLEVEL=2' });
  } catch (error) {
    throw refuse(`OpenSSL does not accept the certificate: ${describeError(error)}`);
  }
  return { own, chain: chain.join(''), key };
}

/** The names of the CAs at which a chain ends. A client must trust one. A cross-signed chain can have several. */
export function topAuthorities(chain: string | undefined): readonly string[] {
  const all = certificatesOfPem(chain);
  const tops = all.filter((one) => !all.some((other) => !isRoot(other) && hasIssued(other, one)));
  return [...new Set(tops.map(({ issuer }) => inOneLine(issuer)))];
}

/** Node.js gives undefined for an empty name. */
const inOneLine = (name: string | undefined): string => (name ?? '').replaceAll('\n', ', ');

const isRoot = (one: X509Certificate): boolean => one.subject === one.issuer && one.verify(one.publicKey);

function whyNotValid(one: X509Certificate, now: number): string | undefined {
  if (endOf(one) < now) return `expired at ${new Date(one.validTo).toISOString()}`;
  return Date.parse(one.validFrom) > now
    ? `is not valid before ${new Date(one.validFrom).toISOString()}`
    : undefined;
}

function whyNotForServers({ keyUsage }: { readonly keyUsage?: readonly string[] }): string | undefined {
  return keyUsage?.includes(SERVER_AUTH) === false
    ? 'is not for servers: its extended key usage lacks serverAuth'
    : undefined;
}

/** Some clients accept a chain only in this order. */
function withIssuers(own: X509Certificate, others: readonly X509Certificate[]): readonly X509Certificate[] {
  const chain = new Map([[own.fingerprint256, own]]);
  for (const below of chain.values())
    for (const one of others) if (hasIssued(one, below)) chain.set(one.fingerprint256, one);
  return [...chain.values()];
}

/** A CA that is in the file, but not in the chain, shows that a link is missing. */
function strayAuthority(
  chain: readonly X509Certificate[],
  all: readonly X509Certificate[],
  now: number,
): string | undefined {
  const strays = all.filter((one) => one.ca && !chain.some(({ subject }) => subject === one.subject));
  const stray = strays.find(({ subject }) => subject === chain.at(-1)?.issuer) ?? strays[0];
  if (stray === undefined) return undefined;
  const why = whyNotValid(stray, now) ?? 'has not signed any part of the chain';
  return `the CA "${inOneLine(stray.subject)}" ${why}. Add the current certificate of "${inOneLine(chain.at(-1)?.issuer)}"`;
}

/** A file that is cut off between two blocks looks whole. Only the former chain shows what clients trust. */
function lostAuthority(chain: readonly X509Certificate[], former: string | undefined): string | undefined {
  const trusted = topAuthorities(former);
  if (trusted.length === 0 || chain.some(({ issuer }) => trusted.includes(inOneLine(issuer))))
    return undefined;
  return (
    `the chain no longer leads to "${trusted.join('" or "')}", so the file may be cut off. ` +
    `Add the certificate of "${inOneLine(chain.at(-1)?.issuer)}", and those above it up to the root`
  );
}

async function reachesRoot(chain: readonly X509Certificate[]): Promise<boolean> {
  if (chain.some(isRoot)) return true;
  const known = certificatesOfPem(await readFile(systemBundle()).catch(() => ''));
  return known.some((root) => chain.some((one) => hasIssued(root, one)) && isRoot(root));
}
