import { mkdirSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { messageOf, PlaygroundError } from './errors.js';

/** The root folder of the checkout. (This file runs as dist/playground/paths.js.) */
export const repository = fileURLToPath(new URL('../../', import.meta.url)).replace(/\/$/, '');

export function script(name: string): string {
  return join(repository, 'playground', 'sh', name);
}

/** The name of a playground, and the paths of its files. */
export interface PlaygroundPaths {
  readonly name: string;
  readonly directory: string;
  readonly lock: string;
  readonly config: string;
  readonly controlSocket: string;
  /** The socket of the simulated power switch, which fences nodes. It exists only inside the playground. */
  readonly powerSocket: string;
  readonly logs: string;
  /** Mount point of the playground's tmpfs. Outside the playground's mount namespace, this folder is empty. */
  readonly world: string;
  /**
   * A command-line argument that identifies the playground's processes, so that `down` can find them. Two kinds of
   * process have this argument: processes that hold a lock for the playground, and processes that keep its namespaces
   * alive.
   */
  readonly marker: string;
}

/** The path of a Unix socket can have at most 107 bytes (sun_path in unix(7)). */
const longestSocketPath = 107;

/** @throws PlaygroundError (exit status 2) if the name is not allowed, or if PGCM_PLAYGROUND_DIR is not suitable */
export function playgroundPaths(name: string, environment: NodeJS.ProcessEnv): PlaygroundPaths {
  if (!/^[a-z0-9][a-z0-9-]{0,19}$/.test(name)) {
    throw new PlaygroundError(
      `'${name}' is not a valid playground name. Use 1 to 20 characters: a-z, 0-9 and '-'. The name must not begin with '-'.`,
      2,
    );
  }
  const directory = join(stateRoot(environment), name);
  const powerSocket = join(directory, 'world', 'power', 'socket');
  if (Buffer.byteLength(powerSocket) > longestSocketPath) {
    throw new PlaygroundError(
      `PGCM_PLAYGROUND_DIR is too long. The path of this socket can have at most ${longestSocketPath} bytes: ${powerSocket}`,
      2,
    );
  }
  return {
    name,
    directory,
    lock: join(directory, 'lock'),
    config: join(directory, 'world.json'),
    controlSocket: join(directory, 'control.sock'),
    powerSocket,
    logs: join(directory, 'log'),
    world: join(directory, 'world'),
    marker: `pgcm-playground=${name}@${directory}`,
  };
}

export function stateRoot(environment: NodeJS.ProcessEnv): string {
  return usableFolder('PGCM_PLAYGROUND_DIR', environment, '/run/pgcm-playground');
}

export function cacheRoot(environment: NodeJS.ProcessEnv): string {
  return usableFolder('PGCM_PLAYGROUND_CACHE', environment, '/var/cache/pgcm-playground');
}

/**
 * Reads a folder path from an environment variable, and validates it. Only a few characters are allowed, because the
 * path is used in overlayfs mount options. A comma or a colon would act as a separator there.
 */
function usableFolder(variable: string, environment: NodeJS.ProcessEnv, preset: string): string {
  const folder = resolve(environment[variable] ?? preset);
  if (!/^\/[\w./+@-]+$/.test(folder)) {
    throw new PlaygroundError(
      `${variable}=${folder}: this path is used in mount options, so it must contain only letters, digits and / . _ + @ -`,
      2,
    );
  }
  return folder;
}

/** Creates the folder with mode 0700, unless it exists. Throws a PlaygroundError on failure. */
export function makePrivate(folder: string): void {
  try {
    mkdirSync(folder, { recursive: true, mode: 0o700 });
  } catch (error) {
    throw new PlaygroundError(`cannot create the directory ${folder}: ${messageOf(error)}`, 1, {
      cause: error,
    });
  }
}
