import { sqlState } from '../../../adapters/postgres/client/connection.js';
import { newClient } from '../../../adapters/postgres/client/login.js';
import { describeError, hasCode } from '../../../domain/errors.js';
import type { ImportSource } from '../../../domain/operations/import.js';
import { describeLogin, LOGIN_LIMIT, sourceLogin } from '../servers.js';
import { readAuthority, systemAuthority } from './authority.js';
import type { SourceUri } from './uri.js';

interface VerificationTrial {
  readonly password: string;
  /** By their names on the source. Each can have its own line in pg_hba.conf. */
  readonly databases: readonly string[];
  readonly warn: (text: string) => void;
}

const NAME_THE_CA = 'Name its CA in the URI with sslmode=verify-full&sslrootcert=FILE';

/**
 * Decides how all later connections check the source. Earlier releases ignored `ssl=true` and `channel_binding=require`,
 * so a source that cannot meet them gets a warning instead of a refusal. No later connection falls back.
 */
export async function verifiedSource(
  uri: SourceUri,
  trial: VerificationTrial,
  signal: AbortSignal,
): Promise<ImportSource> {
  const { host, port, user, tls, binding } = uri;
  let source: ImportSource = { host, port, user, tls, authority: await readAuthority(uri, signal) };
  const unmet: string[] = [];
  if (uri.impliesCheck) {
    try {
      source = { ...source, tls: 'verify-full', authority: await systemAuthority(uri, signal) };
    } catch (error) {
      unmet.push(`pgcm goes on without the check that ssl=true asks for: ${describeError(error)}`);
    }
  }
  if (binding !== undefined) {
    const why = await whyUnbound({ ...source, binding }, trial);
    if (why === undefined) source = { ...source, binding };
    else unmet.push(`pgcm goes on without channel binding: ${why}`);
  }
  signal.throwIfAborted();
  for (const text of unmet) trial.warn(text);
  if (source.authority !== '') return source;
  if (source.binding !== undefined)
    trial.warn(
      `PgBouncer has no channel binding, so it cannot check the source when it sends clients there. ${NAME_THE_CA}`,
    );
  else if (unmet.length > 0)
    trial.warn(`the source ${host} is not verified, so another server could pose as it. ${NAME_THE_CA}`);
  return source;
}

/** A wrong password, a closed or missing database, and a server that is full or starts. */
const UNRELATED_STATES = /^(28P01|42501|3D000|53|57)/;

/** Such a failure must not cost the import its check. A later login reports it. */
const isUnrelated = (error: unknown): boolean =>
  UNRELATED_STATES.test(sqlState(error) ?? '') ||
  (error instanceof Error &&
    ('syscall' in error || /Connection terminated|socket disconnected/.test(error.message))) ||
  hasCode(error, 'timed-out');

async function whyUnbound(
  source: ImportSource,
  { password, databases }: VerificationTrial,
): Promise<string | undefined> {
  if (source.tls === 'disable') return 'it needs TLS, and the URI has sslmode=disable';
  for (const database of databases) {
    const session = newClient({ ...sourceLogin(source, password), database });
    session.client.on('error', () => undefined);
    try {
      await session.connect(LOGIN_LIMIT);
    } catch (error) {
      if (!isUnrelated(error)) return describeLogin(error);
    } finally {
      session.close();
    }
  }
  return undefined;
}
