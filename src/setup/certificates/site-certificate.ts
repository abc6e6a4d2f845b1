import { readTomlFile } from '../../config/files.js';
import { describeError, PgcmError } from '../../domain/errors.js';
import { readServerChain, type ServerChain, type ServerFiles } from '../../util/crypto/server-chain.js';
import { places } from '../places.js';
import { extraEndpoints, pooledEndpoint } from '../programs/endpoints.js';
import { onlyPostgres, worldReadable, type System } from '../system.js';

// The site's certificate for clients. PgBouncer gets only a checked copy, so no state of the site's files can keep it
// from starting or reloading.

/** @returns undefined if these options name no certificate */
export function siteFilesIn(options: Readonly<Record<string, unknown>>): ServerFiles | undefined {
  const { 'client-tls-cert': cert = '', 'client-tls-key': key = '' } = options;
  if (cert === '' && key === '') return undefined;
  if (typeof cert === 'string' && typeof key === 'string' && cert !== '' && key !== '') return { cert, key };
  throw new PgcmError(
    'usage',
    'client-tls-cert and client-tls-key need each other. If one file has both, name it twice',
  );
}

export async function checkSiteFiles(
  system: Pick<System, 'read'>,
  files: ServerFiles,
  signal: AbortSignal,
): Promise<ServerChain> {
  return readServerChain(files, await system.read(places.siteCert), Date.now(), signal);
}

/** What this host's configuration asks for. */
export type SiteWish =
  | { readonly kind: 'none' }
  | { readonly kind: 'usable'; readonly found: ServerChain }
  | { readonly kind: 'unusable'; readonly problem: string };

/** Never throws, because the renewal and the report of pgcm's own certificates must go on. */
export async function siteWish(
  system: Pick<System, 'read'>,
  signal: AbortSignal,
  config: string = places.config,
): Promise<SiteWish> {
  try {
    // On a host without such a certificate, a mistake in the configuration is none of its problems.
    const isNamed = (await system.read(config))?.includes('client-tls-') === true;
    if (!isNamed && (await system.read(places.siteCert)) === undefined) return { kind: 'none' };
    const files = siteFilesIn((await readTomlFile(config, signal)).table);
    return files === undefined
      ? { kind: 'none' }
      : { kind: 'usable', found: await checkSiteFiles(system, files, signal) };
  } catch (error) {
    return { kind: 'unusable', problem: describeError(error) };
  }
}

/** Updates the copy. `pgcm proxy` notices that, and reloads the PgBouncers. */
export async function copySiteCertificate(
  system: Pick<System, 'read' | 'write' | 'removeFile'>,
  wish: SiteWish,
  say: (text: string) => void,
): Promise<void> {
  if (wish.kind === 'unusable') {
    say(`PgBouncer keeps its certificate for clients: ${wish.problem}`);
    return;
  }
  if (wish.kind === 'none') return dropCopy(system);
  const { chain, key, warnings } = wish.found;
  await system.write(places.sitePair, key + chain, onlyPostgres);
  if (await system.write(places.siteCert, chain, worldReadable))
    say(['PgBouncer gets the new certificate of client-tls-cert', ...warnings].join('. Warning: '));
}

/** This takes two runs, because a PgBouncer cannot start while its configuration names a missing file. */
async function dropCopy(system: Pick<System, 'read' | 'removeFile'>): Promise<void> {
  if ((await system.read(places.siteCert)) !== undefined) return system.removeFile(places.siteCert);
  if ((await system.read(places.sitePair)) === undefined) return;
  for (const { ini } of [pooledEndpoint, ...extraEndpoints]) if (await namesSiteCopy(system, ini)) return;
  await system.removeFile(places.sitePair);
}

export async function namesSiteCopy(system: Pick<System, 'read'>, ini: string): Promise<boolean> {
  return (await system.read(ini))?.includes(places.sitePair) === true;
}
