import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { withConnection } from '../../../adapters/postgres/client/connection.js';
import { readControl } from '../../../adapters/postgres/data/control-file.js';
import { forLongWork } from '../../../adapters/postgres/data/patience.js';
import { makeFolder } from '../../../adapters/postgres/files.js';
import type { ServerOptions } from '../../../adapters/postgres/options.js';
import {
  imposeRoles,
  markKept,
  readRoles,
  type RoleScope,
  type RoleState,
} from '../../../adapters/postgres/roles/role-states.js';
import { makeStandby, type Settings } from '../../../adapters/postgres/settings/settings.js';
import { describeError, PgcmError } from '../../../domain/errors.js';
import { removeFile } from '../../../util/files/folders.js';
import { statePath } from '../../../util/files/state-paths.js';
import { killRestored, SeparateServer } from '../separate-server.js';
import { keyCopyIn, launchAsStandby } from '../trial-start.js';
import { GO_BACK, holdRoles, type PresentRoles, type RoleHold } from './present-roles.js';
import type { RoleNotes } from './role-notes.js';

/**
 * Gives data today's roles while it is still beside the member's own. So no server that a client can reach ever has an old
 * password, and a crash leaves nothing to finish.
 */

export interface RoleKeeping {
  /** The id of the operation. */
  readonly id: string;
  /** A side folder with stopped data, which has this member's configuration. */
  readonly folder: string;
  readonly scope: RoleScope;
  /** Whether a failure is only a warning. */
  readonly isForced: boolean;
  /** Gets the names of the roles that have differed. */
  readonly notes: RoleNotes;
  readonly read: () => Promise<PresentRoles>;
  /** Runs before the data is written to, and can refuse that. */
  readonly check?: (() => Promise<void>) | undefined;
}

/** The last step before the members halt. It can be repeated. @returns warnings */
export async function keepRoles(
  options: ServerOptions,
  { id, folder, scope, isForced, notes, read, check }: RoleKeeping,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const server = new SeparateServer(options, folder, statePath(options.stateDirectory, 'restore'));
  const give = (roles: PresentRoles['roles']): Promise<unknown> =>
    withConnection(server.local, Infinity, signal, async (session) =>
      imposeRoles(session, roles ?? (await readRoles(session)), scope, options, async (differences) => {
        await markKept(session, id);
        // After the commit, a second attempt would find no difference.
        await notes.add(differences);
      }),
    );
  const impose = async (roles: PresentRoles['roles']): Promise<readonly string[]> => {
    try {
      await check?.();
      await whileWritable(options, server, signal, () => give(roles));
      return [];
    } catch (error) {
      signal.throwIfAborted();
      return failedRoles(options, error, isForced);
    }
  };
  return untilSettled({ hold: () => holdRoles(options, signal), read, impose });
}

/** @returns the warnings of a forced restore @throws PgcmError `refused` for any other */
export function failedRoles({ member }: ServerOptions, error: unknown, isForced: boolean): readonly string[] {
  const why = `${member} could not give the data today's passwords and logins: ${describeError(error)}`;
  if (isForced) return [GO_BACK, why];
  throw new PgcmError(
    'refused',
    `${why}. The cluster is unchanged. Correct that, and run the command again. To let old passwords and dropped roles work again, add --force`,
  );
}

/** Without a hold, as on a standby, the roles may change faster than the data can get them. */
const MOST_ROUNDS = 3;

interface Settling extends Pick<RoleKeeping, 'read'> {
  readonly hold: () => Promise<RoleHold>;
  /** @returns warnings if it has failed, and the restore goes on all the same */
  readonly impose: (roles: PresentRoles['roles']) => Promise<readonly string[]>;
}

/** Imposes the roles until a reading shows no change. The hold then stays. @returns warnings */
export async function untilSettled({ hold, read, impose }: Settling): Promise<readonly string[]> {
  let held = await hold();
  try {
    let present = await read();
    for (let round = 1; present.areLost !== true; round += 1) {
      const imposed = present;
      const failure = await impose(imposed.roles);
      if (failure.length > 0) return failure;
      if (!(await held.renew())) held = await hold();
      present = await read();
      if (present.roles === undefined || isDeepStrictEqual(present.roles, imposed.roles))
        return imposed.warnings;
      if (round === MOST_ROUNDS) return [unsettled(imposed.roles ?? [], present.roles), ...imposed.warnings];
    }
    return present.warnings;
  } catch (error) {
    held.destroy();
    throw error;
  }
}

function unsettled(imposed: readonly RoleState[], present: readonly RoleState[]): string {
  const [before, now] = [Map.groupBy(imposed, ({ name }) => name), Map.groupBy(present, ({ name }) => name)];
  const names = [...new Set([...before.keys(), ...now.keys()])].filter(
    (name) => !isDeepStrictEqual(before.get(name), now.get(name)),
  );
  return `these roles keep changing, and lack their last change. Repeat it: ${names.join(', ')}`;
}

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

/** Without standby.signal, the data goes on in its own timeline, which the archive must not have any further. */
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
    // A forced restore goes on after a failure, with this data.
    return await work().finally(() => server.shutDown(signal));
  } finally {
    await killRestored(data);
    await removeFile(keyCopyIn(folder));
    await makeStandby(member, undefined, data);
  }
}
