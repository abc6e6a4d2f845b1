import { createPrivateKey, type X509Certificate } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { createSecureContext } from 'node:tls';
import { describeError, PgcmError } from '../../domain/errors.js';
import { certificatesOfPem, endOf, hasIssued, isRoot } from './chains.js';
import { readPemFile, warningsOf } from './pem.js';
import { systemBundle } from './system-cas.js';
import { handshakeProblem } from './trial-handshake.js';

export interface ServerFiles {
  readonly cert: string;
  readonly key: string;
}

export interface ServerChain {
  readonly own: X509Certificate;
  /** `own`, and then the CAs above it, in PEM format. */
  readonly chain: string;
  readonly key: string;
  /** What the file has besides this chain. */
  readonly warnings: readonly string[];
}

const STRONG_ENOUGH =
  'Ask your CA for a certificate with a key of RSA (2048 bits or more) or ECDSA (P-256 or P-384), and a chain that is signed with SHA-256 or better';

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
  signal: AbortSignal = new AbortController().signal,
): Promise<ServerChain> {
  const refuse = (why: string): PgcmError => new PgcmError('usage', `${files.cert}: ${why}`);
  const file = await readPemFile(files.cert, 'certificate');
  const key = (await readPemFile(files.key, 'private key')).pem.toString();
  const all = certificatesOfPem(file.pem).toSorted((one, other) => endOf(other) - endOf(one));
  const valid = all.filter((one) => whyNotValid(one, now) === undefined);
  const privateKey = createPrivateKey(key);
  const own = [...valid, ...all].find((one) => one.checkPrivateKey(privateKey));
  if (own === undefined)
    throw new PgcmError(
      'usage',
      file.damage ?? `${files.key} is not the private key of the certificate in ${files.cert}`,
    );
  const why = whyNotValid(own, now) ?? whyNotForServers(own);
  if (why !== undefined) throw refuse(`the certificate ${why}`);

  const chain = withIssuers(own, valid);
  // Unknown data is probably the missing issuer, unless the file has one, or clients have done without.
  const unread = file.damage ?? (chain.length === 1 && former === undefined ? file.unknown : undefined);
  const gap = strayAuthority(chain, all, now) ?? lostAuthority(chain, former);
  if ((unread ?? gap) !== undefined && !(await reachesRoot(chain)))
    throw new PgcmError('usage', unread ?? [`${files.cert}: ${gap}`, ...warningsOf(file)].join('. '));
  try {
    // This is the level of Debian's OpenSSL. That of Node.js can be lower.
    createSecureContext({ cert: chain.join(''), key, ciphers: 'DEFAULT:@SECLEVEL=2' });
  } catch (error) {
    throw refuse(`OpenSSL does not accept the certificate: ${describeError(error)}. ${STRONG_ENOUGH}`);
  }
  const problem = await handshakeProblem(chain.join(''), key, signal);
  if (problem !== undefined) {
    const advice = problem.about === 'chain' ? 'Ask your CA for a correct chain' : STRONG_ENOUGH;
    throw refuse(`a trial handshake failed: ${problem.text}. ${advice}`);
  }
  const leftOut = all
    .filter((one) => !chain.some(({ fingerprint256 }) => fingerprint256 === one.fingerprint256))
    .map(
      (one) =>
        `${files.cert}: "${inOneLine(one.subject)}" ${whyNotValid(one, now) ?? 'is no part of the chain'}, so clients do not get it`,
    );
  return { own, chain: chain.join(''), key, warnings: [...warningsOf(file), ...new Set(leftOut)] };
}

/** The names of the CAs at which a chain ends. A client must trust one. A cross-signed chain can have several. */
export function topAuthorities(chain: string | undefined): readonly string[] {
  const all = certificatesOfPem(chain);
  const tops = all.filter((one) => !all.some((other) => !isRoot(other) && hasIssued(other, one)));
  return [...new Set(tops.map(({ issuer }) => inOneLine(issuer)))];
}

/** Node.js gives undefined for an empty name. */
const inOneLine = (name: string | undefined): string => (name ?? '').replaceAll('\n', ', ');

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
