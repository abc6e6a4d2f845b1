import { readdir, readFile, rename, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import type { Restored } from '../domain/backup.js';
import { PgcmError } from '../domain/errors.js';
import type { Target } from '../domain/restore-target.js';
import type { Upstream } from '../domain/server.js';
import { readControlFile, type DataControlFile } from '../postgres/server/control-file.js';
import { saveOldData } from '../postgres/server/copy.js';
import { makeFolder, replaceDurably, syncFolder } from '../postgres/server/files.js';
import {
  keptFolder,
  keptFolders,
  moveWalOut,
  outerFoldersBeside,
  resolved,
  restoreFolder,
} from '../postgres/server/kept-data.js';
import type { ServerOptions } from '../postgres/server/options.js';
import { placeFor } from '../postgres/server/outer-folders.js';
import { restoreConfiguration, saveConfiguration } from '../postgres/server/own-configuration.js';
import { canBuildBeside, endOrphans, replaceData } from '../postgres/server/replace-data.js';
import { makeStandby, writeSettings } from '../postgres/server/settings.js';
import { markFinished, markUnfinished } from '../postgres/server/state-files.js';
import { ifExists } from '../util/if-exists.js';
import type { PgBackRest, Stored } from './pgbackrest.js';
import { discard, recover, SAVED_SETTINGS, type OnProgress, type Recovery } from './recover.js';
import { requireRoom } from './room.js';
import { findRoute, type Route } from './route.js';
import { SeparateServer } from './separate-server.js';

/** Failovers can use up timelines while a restore is prepared. */
const TIMELINES_AHEAD = 16;

/** In restored data, this file says that the data is complete, and for which operation. */
const READY = 'pgcm-restored';

/** Restores that become the data of this member. */
export class MemberData {
  readonly #options: ServerOptions;
  readonly #tool: PgBackRest;

  constructor(options: ServerOptions, tool: PgBackRest) {
    this.#options = options;
    this.#tool = tool;
  }

  /** Replaces the data with the newest backup, replayed so far that streaming can take over. */
  async fill(from: Upstream, onProgress: OnProgress, signal: AbortSignal): Promise<void> {
    const options = this.#options;
    const route = await findRoute(this.#tool, { kind: 'end' }, signal);
    await saveOldData(options, from, signal);
    const build = async (folder: string): Promise<void> => {
      await this.#recover(folder, route, 'standby', onProgress, signal);
      await restoreConfiguration(options, folder);
      await makeStandby(options, from, folder);
    };
    await replaceData(options, 'copy', build, signal);
  }

  /**
   * Builds the data of a new cluster's first primary.
   * @param finish gets the running server, and then the stopped data
   */
  async create(
    route: Route,
    finish: {
      readonly server: (server: SeparateServer) => Promise<void>;
      readonly data: (folder: string) => Promise<void>;
    },
    onProgress: OnProgress,
    signal: AbortSignal,
  ): Promise<void> {
    const build = async (folder: string): Promise<void> => {
      await this.#recover(folder, route, route.highest + TIMELINES_AHEAD, onProgress, signal, finish.server);
      await finish.data(folder);
      await makeStandby(this.#options, undefined, folder);
    };
    await replaceData(this.#options, 'create', build, signal);
  }

  /** Checks that a restore of the cluster can be prepared here, and changes nothing. */
  async examine(target: Target, signal: AbortSignal): Promise<Route> {
    const { dataDirectory, member } = this.#options;
    const data = await resolved(dataDirectory);
    if (!(await canBuildBeside(data))) {
      const why = `pgcm cannot keep the present data beside ${data}, which is a mount point or in a folder that pgcm cannot change`;
      throw new PgcmError('refused', `${why}. Move the data into a subfolder, or restore with --into`);
    }
    const route = await findRoute(this.#tool, target, signal);
    await requireRoom(join(data, '..'), route.backups[0].size, member);
    return route;
  }

  /** Builds the restored data beside the present data, which goes on serving. */
  async prepare(
    id: string,
    target: Target,
    highest: number,
    onProgress: OnProgress,
    signal: AbortSignal,
  ): Promise<void> {
    const folder = await restoreFolder(this.#options);
    if ((await ifExists(readFile(join(folder, READY), 'utf8'))) === id) return;
    await this.dropPrepared();
    const route = await this.examine(target, signal);
    await this.#recover(
      folder,
      route,
      Math.max(highest, route.highest) + TIMELINES_AHEAD,
      onProgress,
      signal,
    ).catch(async (error: unknown) => {
      await this.dropPrepared();
      throw error;
    });
    await saveConfiguration(this.#options);
    await restoreConfiguration(this.#options, folder);
    await makeStandby(this.#options, undefined, folder);
    await replaceDurably(join(folder, READY), id);
  }

  /** @returns undefined if there is no such data, for example because it is in use already */
  async control(folder: string, signal: AbortSignal): Promise<DataControlFile | undefined> {
    const { binDir, local } = this.#options;
    if ((await ifExists(stat(folder))) === undefined) return undefined;
    return readControlFile(folder, { binDir, timeout: local.timeout }, signal);
  }

  /** Keeps the present data under the id of the operation, and puts `folder` in its place. It can be repeated. */
  async swap(id: string, folder: string, signal: AbortSignal): Promise<void> {
    const options = this.#options;
    const data = await resolved(options.dataDirectory);
    await endOrphans(options, signal);
    await saveConfiguration(options);
    await restoreConfiguration(options, folder);
    await makeStandby(options, undefined, folder);
    await this.#setAside(id);
    await rm(data, { recursive: true, force: true });
    await rename(folder, data);
    await syncFolder(join(data, '..'));
    await markFinished(options);
    await rm(join(data, READY), { force: true });
  }

  /** Lets the primary from before a restore keep its data. It must be stopped. @returns whether it has moved the data */
  async keepIfOlder({ id, keeper, before }: Restored, signal: AbortSignal): Promise<boolean> {
    const { member, dataDirectory } = this.#options;
    if (member !== keeper || (await ifExists(stat(await keptFolder(this.#options, id)))) !== undefined)
      return false;
    const control = await this.control(dataDirectory, signal).catch(() => undefined);
    if (control === undefined || control.timeline > before) return false;
    await this.#setAside(id);
    return true;
  }

  async #setAside(id: string): Promise<void> {
    const options = this.#options;
    const data = await resolved(options.dataDirectory);
    if (((await ifExists(readdir(data))) ?? []).length === 0) return;
    await saveConfiguration(options);
    await rename(data, await keptFolder(options, id));
    await syncFolder(join(data, '..'));
    // In the other order, a crash would leave the data in place, and marked as worthless.
    await markUnfinished(options, 'copy');
  }

  async dropPrepared(): Promise<void> {
    await this.#drop(await restoreFolder(this.#options));
  }

  async dropKept(): Promise<void> {
    for (const folder of await keptFolders(this.#options)) await this.#drop(folder);
  }

  async #drop(folder: string): Promise<void> {
    if ((await ifExists(stat(folder))) === undefined) return;
    await discard(folder, await outerFoldersBeside(this.#options, folder));
    await rm(folder, { recursive: true, force: true });
  }

  async #recover(
    data: string,
    route: Route,
    as: Recovery['as'],
    onProgress: OnProgress,
    signal: AbortSignal,
    use: (server: SeparateServer) => Promise<void> = () => Promise.resolve(),
  ): Promise<void> {
    const [options, tool] = [this.#options, this.#tool];
    const server = new SeparateServer(options, data, join(options.stateDirectory, 'restore'));
    await rm(server.folder, { recursive: true, force: true });
    await makeFolder(server.folder);
    const keep = await outerFoldersBeside(options, data);
    const places = async ({ label }: Stored): Promise<readonly string[]> => {
      const mapped: string[] = [];
      for (const { oid, destination } of await tool.tablespaces(label, signal))
        mapped.push(`--tablespace-map=${oid}=${await placeFor(destination, keep)}`);
      return mapped;
    };
    await recover({ options, tool, route, server, places, keep, as, onProgress }, signal);
    try {
      if (as !== 'standby') await use(server);
      await server.shutDown(signal);
    } catch (error) {
      await discard(data, keep);
      throw error;
    }
    await rename(join(data, SAVED_SETTINGS), join(data, 'postgresql.auto.conf'));
    await writeSettings(data, { restore_command: undefined, recovery_target_timeline: undefined });
    await moveWalOut(options, data, keep);
  }
}
