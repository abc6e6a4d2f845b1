import { execPath } from 'node:process';
import { z } from 'zod';
import { PgcmError } from '../../domain/errors.js';
import { programFile } from '../../util/files/package-root.js';
import { statePath } from '../../util/files/state-paths.js';
import type { ClusterSecrets } from '../certificates/cluster-secrets.js';
import { openOwnFolders } from '../installation.js';
import { places } from '../places.js';
import type { Step } from '../steps.js';
import { onlyPostgres, worldReadable, System } from '../system.js';
import type { ChosenPlace, FromBackup, InitOptions } from './init-options.js';
import { prepareDataFolder } from '../programs/data-place.js';
import { parseStored, withFormat } from '../stored-file.js';

/** What root does for a follower. `pgcm follow` does the rest. */

const UNIT = 'pgcm-follow';

/** Also after an attempt that has not completed its copy. */
export const isFollower = async (system: System): Promise<boolean> =>
  (await system.exists(places.follower)) || system.exists(statePath(places.state, 'follower'));

/** @throws PgcmError `refused` */
export async function requireNoFollower(system: System): Promise<void> {
  if (await isFollower(system))
    throw new PgcmError(
      'refused',
      'this host is a follower. To promote it, run: pgcm init --from-backup KIT. To end the follower, run: pgcm leave',
    );
}

const choice = z.object({ dataDirectory: z.string().optional(), port: z.int().optional() });

/** A takeover needs no flags that `pgcm init --follow` was given. */
export async function choiceOfFollower(system: System): Promise<ChosenPlace> {
  const text = (await isFollower(system)) ? await system.read(places.followerChoice) : undefined;
  return text === undefined ? {} : parseStored(choice, text, places.followerChoice);
}

/** The step of `pgcm init --follow`. @param flags more flags for `pgcm follow begin` */
export function followStep(
  given: InitOptions,
  backup: FromBackup,
  secrets: ClusterSecrets,
  flags: readonly string[],
): Step {
  const { system } = given;
  return {
    what: `restore a backup with PostgreSQL ${secrets.postgres} if one is needed, and start the service ${UNIT}`,
    async run() {
      const { dataDirectory, port, volume } = secrets.place;
      // The usual directory changes with the source's major version.
      const chosen = withFormat({ port, ...(volume !== undefined && { dataDirectory }) });
      await system.write(places.followerChoice, `${JSON.stringify(chosen)}\n`, worldReadable);
      await prepareDataFolder(system, secrets.place);
      await whileStopped(system, () =>
        runFollow(given, backup, secrets, ['begin', `--postgres-version=${secrets.postgres}`, ...flags]),
      );
      await system.write(places.follower, 'This host is a follower. See: pgcm status\n', worldReadable);
      await system.enable(UNIT);
    },
  };
}

/** This comes first, so that a refusal leaves the follower as it was. */
export function takeoverCheck(given: InitOptions, backup: FromBackup, secrets: ClusterSecrets): Step {
  return {
    what: 'check that this follower can become a cluster, and that its source is silent',
    run: () => runFollow(given, backup, secrets, ['check', ...backup.flags]),
  };
}

/** A follower goes on if `work` fails. */
export async function whileStopped(system: System, work: () => Promise<void>): Promise<void> {
  if (!(await system.exists(places.follower))) return work();
  await system.run('systemctl', ['stop', UNIT], { timeout: Infinity });
  try {
    await work();
  } catch (error) {
    // `system` runs nothing after Ctrl-C.
    await new System(new AbortController().signal).enable(UNIT);
    throw error;
  }
}

/** Removes the service and the repository's keys. The data stays. */
export async function endFollower(system: System): Promise<void> {
  await system.run('systemctl', ['disable', '--now', '--quiet', UNIT], { timeout: Infinity });
  await system.removeFolders([statePath(places.state, 'follower')]);
  await system.removeFile(places.follower);
  await system.removeFile(places.followerChoice);
}

async function runFollow(
  { system, host }: InitOptions,
  { kit }: FromBackup,
  { place }: ClusterSecrets,
  args: readonly string[],
): Promise<void> {
  const own = [
    `--from-backup=${places.kit}`,
    `--postgres-data-dir=${place.dataDirectory}`,
    `--member-name=${host.name}`,
  ];
  await system.write(places.kit, kit, onlyPostgres);
  await openOwnFolders(system);
  try {
    // The command itself ends work that stands still.
    await system.run(execPath, [programFile(), 'follow', ...args, ...own], {
      as: 'postgres',
      timeout: Infinity,
      what: 'pgcm follow',
    });
  } finally {
    await system.removeFile(places.kit);
  }
}
