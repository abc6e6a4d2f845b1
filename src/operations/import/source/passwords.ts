import { UnboundLogin } from '../../../adapters/postgres/client/channel-binding.js';
import { sqlState } from '../../../adapters/postgres/client/connection.js';
import { newClient } from '../../../adapters/postgres/client/login.js';
import { PgcmError } from '../../../domain/errors.js';
import type { ImportSource } from '../../../domain/operations/import.js';
import { describeLogin, LOGIN_LIMIT, sourceLogin } from '../servers.js';
import { scramHash } from '../../../util/crypto/scram.js';

const WRONG_PASSWORD = '28P01';
const OTHER_METHODS = ['authenticationMD5Password', 'authenticationCleartextPassword'];

/** The salt and the number of rounds. */
const CHALLENGE = /,s=([\w+/=]+),i=(\d+)/;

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
  const asked = { challenge: '', isScram: true, isSasl: false };
  const { connection } = session.client.on('error', () => undefined);
  connection.on('authenticationSASL', () => (asked.isSasl = true));
  connection.on('authenticationSASLContinue', ({ data }: { data: string }) => (asked.challenge = data));
  for (const method of OTHER_METHODS) connection.on(method, () => (asked.isScram = false));
  try {
    await session.connect();
  } catch (error) {
    // Such a login has sent no password, and has shown the role's method, which is all that it could tell.
    const hasOtherMethod = error instanceof UnboundLogin && !asked.isSasl;
    if (!hasOtherMethod && !NO_ENTRY.includes(sqlState(error)))
      throw new PgcmError(
        'refused',
        `the role ${user} cannot log in to the source: ${describeLogin(error)}. Correct or remove its line in --passwords-file`,
      );
  } finally {
    session.close();
  }
  if (!asked.isScram)
    throw new PgcmError(
      'refused',
      `the source does not use SCRAM for the role ${user}, which PgBouncer needs. Set the same password again there, with password_encryption = 'scram-sha-256'`,
    );
  const [, salt, rounds] = CHALLENGE.exec(asked.challenge) ?? [];
  return salt === undefined ? scramHash(password) : scramHash(password, salt, Number(rounds));
}

/** The first of the readings that the source accepts. If it accepts none, a later login says why. */
export async function acceptedPassword(
  source: ImportSource,
  database: string,
  user: string,
  readings: readonly string[],
): Promise<string> {
  for (const password of readings.slice(0, -1)) {
    const session = newClient({ ...sourceLogin(source, password), user, database });
    session.client.on('error', () => undefined);
    const state = await session.connect(LOGIN_LIMIT).then(() => undefined, sqlState);
    session.close();
    if (state !== WRONG_PASSWORD) return password;
  }
  return readings.at(-1) ?? '';
}

/**
 * Each new password gets a new salt. The login ends before a password is sent, so it does not count as failed.
 * @returns undefined if the source does not ask this role for SCRAM
 */
export async function saltOnSource(
  source: ImportSource,
  database: string,
  user: string,
): Promise<string | undefined> {
  const session = newClient({ ...sourceLogin(source, 'unsent'), user, database });
  const { connection } = session.client.on('error', () => undefined);
  let salt: string | undefined;
  for (const method of ['authenticationSASLContinue', ...OTHER_METHODS])
    connection.on(method, ({ data = '' }: { data?: string }) => {
      salt = CHALLENGE.exec(data)?.[1];
      session.close();
    });
  await session.connect(LOGIN_LIMIT).catch(() => undefined);
  session.close();
  return salt;
}
