import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { withConnection } from '../../../adapters/postgres/client/connection.js';
import { readControl } from '../../../adapters/postgres/data/control-file.js';
import { forLongWork } from '../../../adapters/postgres/data/patience.js';
import { makeFolder } from '../../../adapters/postgres/files.js';
import type { ServerOptions } from '../../../adapters/postgres/options.js';
import {
  imposeRoles,
  type RoleDifferences,
  type RoleScope,
  type RoleState,
} from '../../../adapters/postgres/roles/role-states.js';
import { makeStandby, type Settings } from '../../../adapters/postgres/settings/settings.js';
import { HOST_ROLE } from '../../../domain/cluster/host-logins.js';
import { describeError, PgcmError } from '../../../domain/errors.js';
import { removeFile } from '../../../util/files/folders.js';
import { statePath } from '../../../util/files/state-paths.js';
import { killRestored, SeparateServer } from '../separate-server.js';
import { keyCopyIn, launchAsStandby } from '../trial-start.js';
import { holdRoles, type PresentRoles } from './present-roles.js';

/**
 * Gives data today's roles while it is still beside the member's own. So no server that a client can reach ever has an old
 * password, and a crash leaves nothing to finish.
 */

export interface RoleKeeping {
  /** A side folder with stopped data, which has this member's configuration. */
  readonly folder: string;
  readonly scope: RoleScope;
  readonly read: () => Promise<PresentRoles>;
}

/** The last step before the members halt. It can be repeated. @returns warnings */
export async function keepRoles(
  options: ServerOptions,
  { folder, scope, read }: RoleKeeping,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const server = new SeparateServer(options, folder, statePath(options.stateDirectory, 'restore'));
  const found: RoleDifferences[] = [];
  let imposed: readonly RoleState[] | undefined;
  // The hold can lapse during the work, so only another reading shows that the roles are still the same.
  for (;;) {
    const hold = await holdRoles(options, signal);
    try {
      const { roles, warnings } = await read();
      if (roles === undefined || isDeepStrictEqual(roles, imposed))
        return [...warnings, ...(await fitted(describeRoles(...found), join(server.folder, 'roles.txt')))];
      found.push(
        await whileWritable(options, server, signal, () => imposeOn(options, server, roles, scope, signal)),
      );
      imposed = roles;
    } catch (error) {
      hold.destroy();
      throw error;
    }
    hold.destroy();
  }
}

/** For restored data that runs, and is writable. */
export const imposeOn = (
  options: ServerOptions,
  { local }: Pick<SeparateServer, 'local'>,
  roles: readonly RoleState[],
  scope: RoleScope,
  signal: AbortSignal,
): Promise<RoleDifferences> =>
  withConnection(local, Infinity, signal, (session) => imposeRoles(session, roles, scope, options));

/** The server runs no job and no subscription, and leaves its WAL marked for the member's archiver. */
const WRITABLE: Settings = {
  archive_command: '',
  synchronous_standby_names: '',
  max_worker_processes: '0',
  max_logical_replication_workers: '0',
  autovacuum: 'off',
  log_transaction_sample_rate: '0',
  log_min_duration_sample: '-1',
};

/** Without standby.signal, the data goes on in its own timeline, on which no other member has written any further. */
async function whileWritable<T>(
  member: ServerOptions,
  server: SeparateServer,
  signal: AbortSignal,
  work: () => Promise<T>,
): Promise<T> {
  const { data, folder } = server;
  const options = { ...forLongWork(member), dataDirectory: data };
  await killRestored(data);
  await makeFolder(folder);
  try {
    await removeFile(join(data, 'standby.signal'));
    await launchAsStandby(
      options,
      server,
      await readControl(options, signal),
      { settings: WRITABLE },
      signal,
    );
    if (!(await server.untilReady(signal))) throw new PgcmError('unavailable', await server.failure());
    const result = await work();
    await server.shutDown(signal);
    return result;
  } catch (error) {
    signal.throwIfAborted();
    throw new PgcmError(
      'refused',
      `${member.member} could not give the data in ${data} today's passwords and logins: ${describeError(error)}. No member was stopped. Correct that, and run the command again`,
    );
  } finally {
    await killRestored(data);
    await removeFile(keyCopyIn(folder));
    await makeStandby(member, undefined, data);
  }
}

const LEADS: Readonly<Record<keyof RoleDifferences, string>> = {
  changed: "these roles keep today's password, login and rights",
  created: 'these newer roles stay, but only their groups have privileges in the data',
  dropped: 'these roles were dropped since, and cannot log in',
};

export function describeRoles(...all: readonly RoleDifferences[]): readonly string[] {
  return (['changed', 'created', 'dropped'] as const).flatMap((kind) => {
    const names = [...new Set(all.flatMap((one) => one[kind]))].filter((name) => !HOST_ROLE.test(name));
    return names.length === 0 ? [] : `${LEADS[kind]}: ${names.join(', ')}`;
  });
}

/** A member's answer cuts a longer warning. */
const LONGEST_WARNING = 200;

async function fitted(lines: readonly string[], file: string): Promise<readonly string[]> {
  if (lines.every(({ length }) => length <= LONGEST_WARNING)) return lines;
  await writeFile(file, `${lines.join('\n')}\n`);
  const rest = ` and others. See ${file}`;
  return lines.map((line) =>
    line.length <= LONGEST_WARNING
      ? line
      : line.slice(0, LONGEST_WARNING - rest.length).replace(/,[^,]*$/, '') + rest,
  );
}
