import { describeError, PgcmError } from '../../../domain/errors.js';
import type { ImportSource } from '../../../domain/operations/import.js';
import { readAuthority, systemAuthority } from './authority.js';
import type { SourceUri } from './uri.js';

/**
 * Decides how all later connections check the source. Each of pgcm's logins enforces channel binding by itself. PgBouncer
 * cannot, so it needs a CA instead.
 * @throws PgcmError `refused` if a check that the URI demands is impossible
 */
export async function verifiedSource(
  uri: SourceUri,
  warn: (text: string) => void,
  signal: AbortSignal,
): Promise<ImportSource> {
  const { host, port, user, tls, binding, caFile, impliesCheck } = uri;
  const source = { host, port, user, tls, ...(binding && { binding }) };
  if (caFile !== '' || !(impliesCheck ?? binding))
    return { ...source, authority: await readAuthority(uri, signal, warn) };
  try {
    return { ...source, tls: 'verify-full', authority: await systemAuthority(uri, signal) };
  } catch (error) {
    signal.throwIfAborted();
    const demand = impliesCheck
      ? 'ssl=true demands a verified source'
      : 'channel_binding=require demands a verified source, and PgBouncer can verify it only by its CA';
    throw new PgcmError(
      'refused',
      `${describeError(error)}. But ${demand}. Name that CA in the URI with sslrootcert=FILE`,
    );
  }
}
