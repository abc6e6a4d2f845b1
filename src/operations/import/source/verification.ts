import { sqlState } from '../../../adapters/postgres/client/connection.js';
import { newClient } from '../../../adapters/postgres/client/login.js';
import { describeError, hasCode } from '../../../domain/errors.js';
import type { ImportAccess, ImportSource } from '../../../domain/operations/import.js';
import { describeLogin, type ImportServer, LOGIN_LIMIT, sourceLogin } from '../servers.js';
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
 * so a source that cannot meet them gets a warning instead of a refusal. The primary makes its own trial of channel binding.
 */
export async function verifiedSource(
  uri: SourceUri,
  trial: VerificationTrial,
  signal: AbortSignal,
): Promise<ImportSource> {
  const { host, port, user, tls, binding } = uri;
  let source: ImportSource = {
    host,
    port,
    user,
    tls,
    authority: await readAuthority(uri, signal, trial.warn),
  };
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
  else if (unmet.length > 0) trial.warn(unverified(source));
  return source;
}

const unverified = ({ host }: ImportSource): string =>
  `the source ${host} is not verified, so another server could pose as it. ${NAME_THE_CA}`;

const ALL_DATABASES = `SELECT datname FROM pg_database WHERE datallowconn AND NOT datistemplate AND has_database_privilege(oid, 'CONNECT')`;

/**
 * The source's pg_hba.conf may have another method for the primary than for the command's host.
 * @param named the databases by their names on the source. Empty for all.
 * @returns the warnings with which the import must go on without channel binding. Empty if it need not.
 */
export async function bindingWarnings(
  { source, password }: ImportAccess,
  server: ImportServer,
  named: readonly string[],
): Promise<readonly string[]> {
  if (source.binding === undefined) return [];
  const databases =
    named.length > 0 ? named : await server.list('postgres', ALL_DATABASES).catch(() => ['postgres']);
  const why = await whyUnbound(source, { password, databases });
  if (why === undefined) return [];
  return [
    `the primary goes on without channel binding: ${why}`,
    ...(source.authority === '' ? [unverified(source)] : []),
  ];
}

/** A wrong password, a closed or missing database, and a server that is full or starts. */
const UNRELATED_STATES = /^(28P01|42501|3D000|53|57)/;

/** Such a failure must not cost the import its check. A later login reports it. */
const isUnrelated = (error: unknown): boolean =>
  UNRELATED_STATES.test(sqlState(error) ?? '') ||
  (error instanceof Error &&
    ('syscall' in error || /Connection terminated|socket disconnected|pg_hba\.conf/.test(error.message))) ||
  hasCode(error, 'timed-out');

async function whyUnbound(
  source: ImportSource,
  { password, databases }: Omit<VerificationTrial, 'warn'>,
): Promise<string | undefined> {
  if (source.tls === 'disable') return 'it needs TLS, and the URI has sslmode=disable';
  for (const database of databases) {
    const error = await loginError(source, password, database);
    if (error !== undefined && !isUnrelated(error)) return describeLogin(error);
    // A source that does not answer would cost the same wait for each database.
    if (hasCode(error, 'timed-out')) break;
  }
  return undefined;
}

/** Logs in, and out again. @returns undefined if that works */
export async function loginError(source: ImportSource, password: string, database: string): Promise<unknown> {
  const session = newClient({ ...sourceLogin(source, password), database });
  session.client.on('error', () => undefined);
  try {
    await session.connect(LOGIN_LIMIT);
    return undefined;
  } catch (error) {
    return error;
  } finally {
    session.close();
  }
}
