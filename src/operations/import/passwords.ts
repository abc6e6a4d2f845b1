import { createHash, createHmac, pbkdf2Sync, randomBytes } from 'node:crypto';
import { sqlState } from '../../adapters/postgres/client/connection.js';
import { newClient } from '../../adapters/postgres/client/login.js';
import { PgcmError } from '../../domain/errors.js';
import type { ImportSource } from '../../domain/operations/import.js';
import { describeLogin, LOGIN_LIMIT, sourceLogin } from './servers.js';

export function scramHash(
  password: string,
  salt = randomBytes(16).toString('base64'),
  rounds = 4_096,
): string {
  const salted = pbkdf2Sync(password.normalize('NFKC'), Buffer.from(salt, 'base64'), rounds, 32, 'sha256');
  const key = (name: string): Buffer => createHmac('sha256', salted).update(name).digest();
  const stored = createHash('sha256').update(key('Client Key')).digest('base64');
  return `SCRAM-SHA-256$${rounds}:${salt}$${stored}:${key('Server Key').toString('base64')}`;
}

/** PostgreSQL checks the database after the password. */
const NO_ENTRY: readonly (string | undefined)[] = ['42501', '3D000'];

/**
 * PgBouncer can log in to both sides only if they have the same hash, and the source shows its hashes only to
 * superusers. But a login names the salt and the number of rounds.
 * @throws PgcmError `refused`
 */
export async function hashOnSource(
  source: ImportSource,
  database: string,
  user: string,
  password: string,
): Promise<string> {
  const login = { ...sourceLogin(source, password), user, database };
  const session = newClient(login, { connectionTimeoutMillis: LOGIN_LIMIT });
  const asked = { challenge: '', isScram: true };
  const { connection } = session.client.on('error', () => undefined);
  connection.on('authenticationSASLContinue', ({ data }: { data: string }) => (asked.challenge = data));
  for (const method of ['authenticationMD5Password', 'authenticationCleartextPassword'])
    connection.on(method, () => (asked.isScram = false));
  try {
    await session.connect();
  } catch (error) {
    if (!NO_ENTRY.includes(sqlState(error)))
      throw new PgcmError('refused', `the role ${user} cannot log in to the source: ${describeLogin(error)}`);
  } finally {
    session.close();
  }
  if (!asked.isScram)
    throw new PgcmError(
      'refused',
      `the source does not use SCRAM for the role ${user}, which PgBouncer needs. Set the same password again there, with password_encryption = 'scram-sha-256'`,
    );
  const [, salt, rounds] = /,s=([\w+/=]+),i=(\d+)/.exec(asked.challenge) ?? [];
  return salt === undefined ? scramHash(password) : scramHash(password, salt, Number(rounds));
}
