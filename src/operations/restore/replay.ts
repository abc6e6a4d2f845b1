import { PgcmError } from '../../domain/errors.js';
import { outerFoldersOf, resolved } from '../../adapters/postgres/disk/layout.js';
import { relink } from '../../adapters/postgres/disk/places.js';
import type { Settings } from '../../adapters/postgres/settings/settings.js';
import { type SeparateServer, killRestored } from './separate-server.js';
import { Stalled } from '../../util/time/advancing.js';
import { abortError, sleep } from '../../util/time/deadline.js';
import type { Milliseconds } from '../../domain/time.js';
import { failedTablespace, hasLogged, restoredSegments } from '../../adapters/postgres/output/replay-log.js';

/** The new tablespace at which the server's last replay has failed, if any. */
export async function refusedTablespace(
  server: SeparateServer,
): Promise<{ readonly part: string; readonly location: string } | undefined> {
  const { oid, path } = failedTablespace(await server.log()) ?? {};
  return path === undefined ? undefined : { part: `pg_tblspc/${oid}`, location: await resolved(path) };
}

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
    const isReady = await runToEnd(server, () => server.start(settings, { writable, redirects }), signal);
    const refused = isReady ? undefined : await refusedTablespace(server);
    if (refused !== undefined && !redirects.has(refused.location)) {
      redirects.set(refused.location, await newPlace(refused.part, refused.location));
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

/** How long to wait before each start that follows an interruption at the same WAL file. */
const DELAYS: readonly Milliseconds[] = [1_000, 4_000];

/** After a stall, or a failure of the archive, starts the server again. It continues from its last restartpoint. */
export async function runToEnd(
  server: Pick<SeparateServer, 'data' | 'untilReady' | 'log'>,
  start: () => Promise<void>,
  signal: AbortSignal,
): Promise<boolean> {
  for (let [best, inVain] = ['', 0]; ; inVain += 1) {
    await start();
    let stall: Stalled | undefined;
    try {
      if (await server.untilReady(signal)) return true;
    } catch (error) {
      if (!(error instanceof Stalled)) throw error;
      stall = error;
    }
    const log = await server.log();
    if (stall === undefined && !hasLogged(log, 'fetch-failed')) return false;
    const reached = restoredSegments(log).at(-1) ?? '';
    if (reached > best) [best, inVain] = [reached, 0];
    const delay = DELAYS[inVain];
    if (delay === undefined && stall !== undefined) throw stall;
    if (delay === undefined) return false;
    await killRestored(server.data);
    if ((await sleep(delay, signal)) === 'aborted') throw abortError(signal, 'replaying the WAL');
  }
}
