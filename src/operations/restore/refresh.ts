import { z } from 'zod';
import { PgBackRest, withProposed } from '../../adapters/pgbackrest/pgbackrest.js';
import { prepareRunning } from '../../adapters/postgres/data/create.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import { DAY } from '../../domain/backup/backup.js';
import { PgcmError } from '../../domain/errors.js';
import { removeFile } from '../../util/files/folders.js';
import { statePath } from '../../util/files/state-paths.js';
import { asJson, readState } from '../../util/files/state-reader.js';
import { sideFolder } from '../../adapters/postgres/disk/side-folders.js';
import type { RoleState } from '../../adapters/postgres/roles/role-states.js';
import { detachDatabases } from './clone.js';
import { renewPasswords } from './logins/clone-passwords.js';
import { keepRoles } from './logins/keep-roles.js';
import { ownRoleReader, type PresentRoles } from './logins/present-roles.js';
import { RoleNotes } from './logins/role-notes.js';
import { MemberData, type ClusterRestore } from './member-data.js';
import type { OnProgress } from '../../util/tasks/progress.js';

const texts = z.record(z.string(), z.string());

/** The command hands the source's keys to its own member in a file. In etcd, they would stay on the disks of all hosts. */
const cloneSource = z.object({
  repository: z.object({ id: z.string(), options: texts, authority: z.string() }),
  policy: z.object({ keep: z.string(), toolOptions: texts.optional() }),
});

type CloneSource = z.infer<typeof cloneSource>;

export const cloneSourceText = (source: CloneSource): string => JSON.stringify(cloneSource.parse(source));

export const readCloneSource = (file: string): Promise<CloneSource | undefined> =>
  readState(file, 'clone-source.json', asJson(cloneSource));

/** Builds a clone's new data beside its present data, which goes on serving. @returns warnings */
export function prepareRefresh(
  options: ServerOptions,
  restore: ClusterRestore & { readonly isDryRun: boolean },
  onProgress: OnProgress,
  signal: AbortSignal,
): Promise<readonly string[]> {
  // The member's own configuration stays as it is, so the clone's WAL cannot reach the source's archive.
  return withProposed(options, async (tool) => {
    const data = new MemberData(options, tool);
    const file = statePath(options.stateDirectory, 'clone-source.json');
    const source = await readCloneSource(file).finally(() => removeFile(file));
    const prepared = await data.prepared(restore.id);
    const withOwnLogins = async (warnings: readonly string[]): Promise<readonly string[]> => {
      const read = async (): Promise<PresentRoles> => ({
        roles: await ownRoles(options, signal),
        warnings: [],
      });
      try {
        const { id } = restore;
        const [folder, notes] = [await sideFolder(options, 'restore'), new RoleNotes(options, id)];
        const keeping = { id, folder, scope: 'logins', isForced: restore.isForced, notes, read } as const;
        // A clone's logins always differ from production's, so their names are no news.
        return [...(await keepRoles(options, keeping, signal)), ...warnings];
      } catch (error) {
        if (!signal.aborted) await data.dropPrepared();
        throw error;
      }
    };
    if (prepared !== undefined) return withOwnLogins(prepared);
    await data.dropPrepared();
    if (source === undefined)
      throw new PgcmError(
        'refused',
        `the refresh was interrupted on ${options.member}, which does not keep the repository's keys. Run the command again`,
      );
    await tool.configure(source.repository, source.policy);
    await requireSource(options, tool, restore.record.system, signal);
    // This fails now rather than after hours. The passwords can still change meanwhile.
    await ownRoles(options, signal);
    const detach: ClusterRestore['detach'] = async (server, on) => {
      await prepareRunning({ ...options, local: server.local }, on);
      const own = await ownRoles(options, on);
      return [
        ...(await detachDatabases(server, on, own)),
        ...(await renewPasswords(options, server, own, on)),
      ];
    };
    const { lastAt } = await data.examine({ ...restore, detach }, signal);
    const warnings = restore.isDryRun
      ? []
      : await withOwnLogins(await data.prepare({ ...restore, detach }, onProgress, signal));
    const stale = `the repository has got no WAL since ${lastAt.toISOString()}. If the source has moved to another one, save a new kit`;
    return Date.now() - lastAt.getTime() > DAY ? [stale, ...warnings] : warnings;
  });
}

async function requireSource(
  options: ServerOptions,
  tool: PgBackRest,
  system: string,
  signal: AbortSignal,
): Promise<void> {
  const refusal = (why: string): PgcmError => new PgcmError('refused', `the repository of the kit ${why}`);
  if ((await tool.place()) === (await new PgBackRest(options).place()))
    throw refusal("has this clone's own backups. Use the kit of its source, or run: pgcm restore --to TIME");
  const { database } = await tool.inventory(signal);
  if (database === undefined) throw refusal('is empty. Is it mounted?');
  if (database.system !== system)
    throw refusal(
      'has another database than this clone. Check the kit. After a major upgrade, make a new clone',
    );
}

async function ownRoles(options: ServerOptions, signal: AbortSignal): Promise<readonly RoleState[]> {
  const { roles, why } = await ownRoleReader(options, () => Promise.resolve(true), signal)();
  if (roles !== undefined) return roles;
  throw new PgcmError(
    'refused',
    `a refresh keeps the clone's passwords, but cannot read them on ${options.member}: ${why}. See: pgcm status`,
  );
}
