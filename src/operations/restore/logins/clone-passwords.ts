import { readFile } from 'node:fs/promises';
import { escapeIdentifier } from 'pg';
import { withConnection } from '../../../adapters/postgres/client/connection.js';
import { replaceDurably } from '../../../adapters/postgres/files.js';
import type { ServerOptions } from '../../../adapters/postgres/options.js';
import { WRITING } from '../../../adapters/postgres/roles/host-roles.js';
import { readRoles, type RoleState } from '../../../adapters/postgres/roles/role-states.js';
import { quoteText } from '../../../adapters/postgres/settings/settings.js';
import { HOST_ROLE, PROXY_ROLE } from '../../../domain/cluster/host-logins.js';
import { newPassword, scramHash } from '../../../util/crypto/scram.js';
import { ifExists } from '../../../util/files/if-exists.js';
import { statePath } from '../../../util/files/state-paths.js';
import type { SeparateServer } from '../separate-server.js';

/**
 * Replaces each of production's hashes in a clone's restored data. New passwords are appended to a private file, in which
 * the last line of a role counts.
 * @param own in a refresh, the roles of the clone, whose passwords stay
 * @returns what the administrator must know
 */
export function renewPasswords(
  options: ServerOptions,
  server: Pick<SeparateServer, 'local'>,
  own: readonly RoleState[],
  signal: AbortSignal,
): Promise<readonly string[]> {
  const { local, standbyUser, standbyPassword, stateDirectory, member } = options;
  const file = statePath(stateDirectory, 'clone-passwords');
  const kept = new Map(own.map(({ name, hash }) => [name, hash]));
  // This host's configuration has the passwords of these roles.
  const configured = [standbyUser, ...(local.password ? [local.user] : [])];
  return withConnection(server.local, Infinity, signal, async (session) => {
    const [passwords, unchanged] = [new Map<string, string>(), [] as string[]];
    await session.query(WRITING.join(''));
    await session.query('BEGIN READ WRITE');
    for (const { name, hash, attributes } of await readRoles(session)) {
      if (hash === null) continue;
      if (configured.includes(name) && !kept.has(name)) {
        if (name !== standbyUser || standbyPassword === undefined) unchanged.push(name);
        continue;
      }
      // The primary gives the clone's own hosts their passwords. A line break in a name would forge a line of the file.
      const getsOne =
        attributes.includes('LOGIN') && name !== PROXY_ROLE && !HOST_ROLE.test(name) && !name.includes('\n');
      let next = kept.get(name) ?? null;
      if (getsOne && !kept.has(name)) {
        const password = newPassword();
        passwords.set(name, password);
        next = scramHash(password);
      }
      await session.query(
        `ALTER ROLE ${escapeIdentifier(name)} PASSWORD ${next === null ? 'NULL' : quoteText(next)}`,
      );
    }
    if (passwords.size > 0) {
      const lines = [...passwords].map(([role, password]) => `${role}:${password}\n`);
      await replaceDurably(file, ((await ifExists(readFile(file, 'utf8'))) ?? '') + lines.join(''), 0o600);
    }
    await session.query('COMMIT');
    const listing = (text: string, names: readonly string[]): readonly string[] =>
      names.length === 0 ? [] : [`${text}: ${names.join(', ')}`];
    return [
      ...listing(`${file} on ${member} has new passwords for these roles`, [...passwords.keys()]),
      ...listing("Production's passwords still work for these roles", unchanged),
    ];
  });
}
