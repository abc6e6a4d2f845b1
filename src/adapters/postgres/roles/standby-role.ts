import { escapeIdentifier } from 'pg';
import { PgcmError } from '../../../domain/errors.js';
import { scramHash } from '../../../util/crypto/scram.js';
import { LARGE_FILE, readUserBytes } from '../../../util/files/user-file.js';
import { queryOnce, withConnection } from '../client/connection.js';
import { prepareRunning } from '../data/create.js';
import type { ServerOptions } from '../options.js';
import { parameterIn } from '../settings/conninfo.js';
import { quoteText } from '../settings/settings.js';
import { WRITING } from './host-roles.js';

/** The passwords of this role for replication, in the text of a password file of libpq. */
export function passwordsIn(passfile: string, role: string): readonly string[] {
  const passwords = passfile.split(/\r?\n/).flatMap((line) => {
    const fields = [...`${line}:`.matchAll(/((?:\\.|[^\\:])*):/g)].map(([, field = '']) =>
      field.replace(/\\(.)/g, '$1'),
    );
    const [, , database = '', user = '', password] = line.startsWith('#') ? [] : fields;
    return password !== undefined && ['*', 'replication'].includes(database) && ['*', role].includes(user)
      ? password
      : [];
  });
  return [...new Set(passwords)];
}

/** Undefined if `standby-conninfo` has neither a password nor a file for it. */
async function passwordOf({
  standbyConninfo,
  standbyUser,
  member,
}: ServerOptions): Promise<string | undefined> {
  const [given, file] = [parameterIn(standbyConninfo, 'password'), parameterIn(standbyConninfo, 'passfile')];
  if (given !== '' || file === '') return given || undefined;
  const [password, another] = passwordsIn(
    (await readUserBytes(file, { limit: LARGE_FILE })).toString(),
    standbyUser,
  );
  if (password !== undefined && another === undefined) return password;
  throw new PgcmError(
    'refused',
    `${file} on ${member} has ${password === undefined ? 'no password' : 'several passwords'} for ${standbyUser}. Set it in psql instead: \\password ${standbyUser}`,
  );
}

/**
 * Lets the standbys log in again: gives their role the password of this host's files, and the attributes that it needs.
 * Creates the role if it was dropped.
 * @returns whether it has set a password
 * @throws PgcmError `refused` unless this is the primary
 */
export async function repairStandbyRole(options: ServerOptions, signal: AbortSignal): Promise<boolean> {
  const { local, member, standbyUser } = options;
  const [server] = await queryOnce(local, 'SELECT pg_is_in_recovery() AS is_standby', signal);
  if (server?.['is_standby'] !== false)
    throw new PgcmError(
      'refused',
      `${member} is a standby. Run this command on the primary, which pgcm status names`,
    );
  const password = await passwordOf(options);
  await prepareRunning({ ...options, standbyPassword: undefined }, signal);
  const secret = password === undefined ? '' : `PASSWORD ${quoteText(scramHash(password))}`;
  await withConnection(local, local.timeout, signal, async (session) => {
    await session.query(WRITING.join(''));
    await session.query(
      `ALTER ROLE ${escapeIdentifier(standbyUser)} LOGIN REPLICATION CONNECTION LIMIT -1 VALID UNTIL 'infinity' ${secret}`,
    );
  });
  return password !== undefined;
}
