import { PgcmError } from '../../domain/errors.js';
import { outerFoldersOf, resolved } from '../../adapters/postgres/disk/layout.js';
import { relink } from '../../adapters/postgres/disk/places.js';
import type { Settings } from '../../adapters/postgres/settings/settings.js';
import type { SeparateServer } from './separate-server.js';

/** How PostgreSQL names the record at which it has failed. */
const NEW_TABLESPACE = /FATAL: [^]*?WAL redo at \S+ for Tablespace\/CREATE: (\d+) "(.*)"$/m;

/**
 * Starts the server, and waits for the end of its replay.
 *
 * The WAL of CREATE TABLESPACE has the live tablespace's path, which is read-only in the sandbox. So the replay fails
 * there, and goes on with a new folder mounted on that path. In the end, the data links to the new folder.
 * @param places the folders that the data has besides its directory
 * @returns false if the server has ended
 */
export async function replay(
  server: SeparateServer,
  settings: Settings,
  places: readonly string[],
  newPlace: (part: string, location: string) => Promise<string>,
  signal: AbortSignal,
): Promise<boolean> {
  const redirects = new Map<string, string>();
  for (;;) {
    const writable = [...places, ...redirects.values()];
    await server.start(settings, { writable, redirects });
    const isReady = await server.untilReady(signal);
    const [, oid, path] = (!isReady && NEW_TABLESPACE.exec(await server.log())) || [];
    const location = path && (await resolved(path));
    if (location !== undefined && !redirects.has(location)) {
      redirects.set(location, await newPlace(`pg_tblspc/${oid ?? ''}`, location));
      continue;
    }
    for (const [part, folder] of await outerFoldersOf(server.data)) {
      const place = redirects.get(folder);
      if (place !== undefined) await relink(server.data, part, place);
      else if (!writable.includes(folder))
        throw new PgcmError(
          'unavailable',
          `${part} in ${server.data} leads to ${folder}, which is not part of the restore`,
        );
    }
    return isReady;
  }
}
