import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Restored } from '../../domain/backup/backup.js';
import type { Entitlement } from '../../domain/replication/entitlement.js';
import { PgcmError } from '../../domain/errors.js';
import type { Target } from '../../domain/backup/restore-target.js';
import type { Upstream } from '../../domain/server.js';
import { readControlFile, type DataControlFile } from '../../adapters/postgres/data/control-file.js';
import { permitToDiscard, saveOldData } from '../../adapters/postgres/data/copy.js';
import {
  hasDelta,
  hasFilesToReuse,
  resumeDelta,
  reuseOldData,
  type OnDrop,
} from '../../adapters/postgres/data/old-data.js';
import { exchangeData, finishExchange, requireExchangeable } from '../../adapters/postgres/disk/exchange.js';
import { exists, isEmpty } from '../../adapters/postgres/disk/layout.js';
import { requireMovable } from '../../adapters/postgres/disk/limits.js';
import { dropData } from '../../adapters/postgres/disk/places.js';
import { FOR_HOST, FOR_RUNNING_MEMBER, Room, type Reserve } from '../../adapters/postgres/disk/room.js';
import { requireSandbox } from '../../adapters/postgres/disk/sandbox.js';
import { sideFolder } from '../../adapters/postgres/disk/side-folders.js';
import { makeFolder, replaceDurably } from '../../adapters/postgres/files.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import { restoreConfiguration, saveConfiguration } from '../../adapters/postgres/data/own-configuration.js';
import { readPrimaryWal } from '../../adapters/postgres/wal/primary-wal.js';
import { endOrphans, replaceData } from '../../adapters/postgres/data/replace-data.js';
import { makeStandby, writeSettings } from '../../adapters/postgres/settings/settings.js';
import { configuredValue, isConfigurationValid } from '../../adapters/postgres/process/start-settings.js';
import { moveTree, removeFile, removeTree } from '../../util/files/folders.js';
import { ifExists } from '../../util/files/if-exists.js';
import { SAVED_SETTINGS, type NeededSettings } from './data-settings.js';
import { closedDatabases } from './databases.js';
import { memberGround, needsOf } from './ground.js';
import { noLongerPreloaded } from './libraries.js';
import { disableSubscriptions } from './logical.js';
import type { PgBackRest } from '../../adapters/pgbackrest/pgbackrest.js';
import { recover, type RecoveredData, type RestoreRecovery } from './recover.js';
import { findRoute, type RestoreRoute } from './route.js';
import { killRestored, SeparateServer } from './separate-server.js';
import { trialStart } from './trial-start.js';
import { statePath } from '../../util/files/state-paths.js';
import { forLongWork } from '../../adapters/postgres/data/patience.js';
import type { ReplacePermit } from '../../domain/permits/member-data.js';
import { mayDropEarly, type CreatePermit, type EarlyPermit } from '../../domain/permits/old-data.js';
import { mustKeep } from '../../domain/permits/kept-data.js';
import { FailedCopy } from '../../domain/replication/failed-copy.js';
import { unfinishedWork } from '../../adapters/postgres/data/state-files.js';
import { requireNoSuccessor } from '../backup/successor.js';
import { requireVolume } from '../../adapters/postgres/disk/volume.js';
import type { OnProgress } from '../../util/tasks/progress.js';

/** Failovers can use up timelines while a restore is prepared. */
export const TIMELINES_AHEAD = 16;

/** In restored data, this file says that the data is complete. It has the id of the operation, and then the warnings. */
const READY = 'pgcm-restored';

export interface ClusterRestore {
  readonly id: string;
  readonly target: Target;
  readonly record: Pick<Entitlement, 'system' | 'timeline' | 'highest'>;
  /** Whether a database that accepts no login is only a warning. */
  readonly isForced: boolean;
  /** Only if the repository is that of a clone's source. It gets the running server, and returns warnings. */
  readonly detach?: (server: SeparateServer, signal: AbortSignal) => Promise<readonly string[]>;
  /** Gets the server that has just ended its replay. */
  readonly onReplayed?: (server: SeparateServer, signal: AbortSignal) => Promise<void>;
}

/**
 * Why a restore might overwrite the member's old data. `mayDropEarly` decides.
 * - `keep`: it may not, so the old data stays until the new data is complete.
 * - `discard`: an administrator has given it up.
 * - `unusable`: an interrupted repair has spoilt it.
 * - a position: it ends there, and has no commit that the primary lacks.
 */
export type OldData = 'keep' | 'discard' | 'unusable' | bigint;

interface Build extends Pick<RestoreRecovery, 'reuse' | 'route' | 'as' | 'onProgress'> {
  readonly reserve: Reserve;
  /** Gets the running server. */
  readonly use?: (server: SeparateServer, signal: AbortSignal) => Promise<void>;
}

/** Restores that become the data of this member. */
export class MemberData {
  readonly #options: ServerOptions;
  readonly #tool: PgBackRest;
  #isSwapping = false;

  constructor(options: ServerOptions, tool: PgBackRest) {
    this.#options = forLongWork(options);
    this.#tool = tool;
  }

  /**
   * Replaces the data with the newest backup, replayed so far that streaming can take over.
   * @returns false, without any change, if the backup is of no help
   */
  async fill(
    from: Upstream,
    onProgress: OnProgress,
    signal: AbortSignal,
    permit: ReplacePermit,
    old: OldData = 'keep',
    onDrop?: OnDrop,
  ): Promise<boolean> {
    const options = this.#options;
    const resumes = await hasDelta(options);
    const hasFiles = await hasFilesToReuse(options);
    // This is how an upgrade or a restore of the cluster leaves a member. The backups are from before that.
    if (old === 'unusable' && !hasFiles && !resumes) return false;
    const { systemIdentifier: system, timeline } = await readPrimaryWal(options, from, signal);
    const route = await findRoute(this.#tool, { kind: 'end' }, signal, { system, timeline });
    // The member may have the last good copy of a page that is bad in the backup.
    if (hasFiles && route.backups[0].hasBadPages === true) return false;
    const early = resumes ? undefined : await this.#earlyPermit(from, permit, old, route, signal);
    // An older backup lacks commits of the old data, and needs the very WAL that this member could not get.
    if (typeof old === 'bigint' && early === undefined) return false;
    await saveOldData(options, from, signal);
    const takeFiles: Build['reuse'] = async (data, places) =>
      early === undefined || (await hasDelta(options))
        ? resumeDelta(options, data, places)
        : reuseOldData(options, data, places, early, onDrop);
    const reuse = resumes || (early !== undefined && hasFiles) ? takeFiles : undefined;
    const build = async (folder: string): Promise<void> => {
      await this.#build(folder, { route, as: 'standby', reserve: FOR_HOST, reuse, onProgress }, signal);
      await restoreConfiguration(options, folder);
      await makeStandby(options, from, folder);
      // A new member has only the backup's configuration, which may name files that are gone.
      if (!(await isConfigurationValid({ ...options, dataDirectory: folder }, signal)))
        throw new PgcmError(
          'refused',
          `PostgreSQL on ${options.member} rejects the configuration of the restored data`,
        );
    };
    await replaceData(options, permit, build, signal, {
      resumes,
      discarded: old === 'discard' ? early : undefined,
    });
    return true;
  }

  /** Whether the next `fill` goes on with an interrupted delta restore. */
  hasDelta(): Promise<boolean> {
    return hasDelta(this.#options);
  }

  async #earlyPermit(
    from: Upstream,
    permit: ReplacePermit,
    old: OldData,
    { backups }: RestoreRoute,
    signal: AbortSignal,
  ): Promise<EarlyPermit | undefined> {
    if (old === 'keep') return undefined;
    if (old === 'unusable')
      return mayDropEarly(permit, { kind: 'marked', unfinished: await unfinishedWork(this.#options) });
    if (old !== 'discard')
      return mayDropEarly(permit, { kind: 'behind', end: old, backupEnd: backups[0].end });
    // If the backup fails too, the old data has the last good copy. So the restore is then built beside it.
    return permitToDiscard(this.#options, from, permit, signal).catch((error: unknown) => {
      if (error instanceof FailedCopy) return undefined;
      throw error;
    });
  }

  /**
   * Builds the data of a new cluster's first primary.
   * @param finish gets the running server, and then the stopped data
   */
  async create(
    permit: CreatePermit,
    route: RestoreRoute,
    finish: {
      readonly server: (server: SeparateServer) => Promise<void>;
      readonly data: (folder: string, needed: NeededSettings) => Promise<void>;
    },
    onProgress: OnProgress,
    signal: AbortSignal,
  ): Promise<void> {
    const warnings: string[] = [];
    const use: Build['use'] = async (server, on) => {
      warnings.push(...(await closedDatabases(server, on)));
      await finish.server(server);
    };
    const build = async (folder: string): Promise<void> => {
      const as = route.highest + TIMELINES_AHEAD;
      const recovered = await this.#build(folder, { route, as, reserve: FOR_HOST, onProgress, use }, signal);
      await finish.data(folder, {
        settings: recovered.settings,
        warnings: [...recovered.warnings, ...warnings],
      });
      await makeStandby(this.#options, undefined, folder);
    };
    await replaceData(this.#options, permit, build, signal);
  }

  /** Checks that a restore of the cluster can be prepared here, and changes nothing. */
  async examine({ target, record, detach }: ClusterRestore, signal: AbortSignal): Promise<RestoreRoute> {
    const options = this.#options;
    await requireVolume(options);
    await requireMovable(options);
    await requireSandbox(options, signal);
    // A clone's timelines say nothing about those of its source.
    const own = detach === undefined ? record : undefined;
    const route = await findRoute(this.#tool, target, signal, own);
    // The restored data would get a timeline above those of the successor.
    if (own !== undefined) await requireNoSuccessor(this.#tool, own, signal);
    const [{ label, size }] = route.backups;
    const ground = await memberGround(options, await sideFolder(options, 'restore'));
    const needs = await needsOf(ground, size, await this.#tool.tablespaces(label, signal));
    await new Room('the restore', options.member, FOR_RUNNING_MEMBER).require(needs);
    return route;
  }

  /** Builds the restored data beside the present data, which goes on serving. @returns warnings */
  async prepare(
    restore: ClusterRestore,
    onProgress: OnProgress,
    signal: AbortSignal,
  ): Promise<readonly string[]> {
    const { id, record, isForced, detach = disableSubscriptions } = restore;
    const folder = await sideFolder(this.#options, 'restore');
    const known = await this.prepared(id);
    if (known !== undefined) return known;
    await this.dropPrepared();
    const route = await this.examine(restore, signal);
    const warnings: string[] = [];
    const use: Build['use'] = async (server, on) => {
      await restore.onReplayed?.(server, on);
      const closed = await closedDatabases(server, on);
      if (closed.length > 0 && !isForced)
        throw new PgcmError('refused', `${closed.join('. ')}. To go on all the same, add --force`);
      warnings.push(...(await detach(server, on)), ...closed);
    };
    try {
      const as = Math.max(record.highest, route.highest) + TIMELINES_AHEAD;
      const recovered = await this.#build(
        folder,
        { route, as, reserve: FOR_RUNNING_MEMBER, onProgress, use },
        signal,
      );
      const preloaded = await configuredValue(this.#options, 'shared_preload_libraries', signal);
      warnings.push(
        ...recovered.warnings,
        ...noLongerPreloaded(recovered.settings.shared_preload_libraries, preloaded ?? ''),
      );
      onProgress('starting the restored data');
      await this.prove(folder, record.system, signal);
    } catch (error) {
      await this.dropPrepared();
      throw error;
    }
    await replaceDurably(join(folder, READY), [id, ...warnings].join('\n'));
    return warnings;
  }

  /** The warnings of `prepare`, if that has completed the data of this operation. */
  async prepared(id: string): Promise<readonly string[] | undefined> {
    const file = join(await sideFolder(this.#options, 'restore'), READY);
    const [preparedFor, ...warnings] = (await ifExists(readFile(file, 'utf8')))?.split('\n') ?? [];
    return preparedFor === id ? warnings : undefined;
  }

  /** Checks that the data in a side folder can become this member's, and changes nothing. @throws PgcmError `refused` */
  async requireFitting(folder: string, system: string, signal: AbortSignal): Promise<DataControlFile> {
    const control = await this.#control(folder, signal);
    if (control === undefined) throw new PgcmError('refused', `${folder} does not exist, or has no data`);
    if (control.systemIdentifier !== system)
      throw new PgcmError(
        'refused',
        `the data in ${folder} is from before a major upgrade, or of another cluster. To delete it, run: pgcm restore --discard`,
      );
    await requireExchangeable(this.#options, folder);
    return control;
  }

  /** Gives the data in a side folder this member's configuration, and starts it once. @throws PgcmError `refused` */
  async prove(folder: string, system: string, signal: AbortSignal): Promise<void> {
    const options = this.#options;
    const control = await this.requireFitting(folder, system, signal);
    await requireSandbox(options, signal);
    await this.#configure(folder);
    await trialStart(options, await this.#serverOn(folder), control, signal);
  }

  /**
   * Keeps the present data under the id of the operation, and puts `folder` in its place. It can be repeated.
   * @param commit is called after all that can be refused, and before the first rename
   */
  async swap(
    { id, record }: Pick<ClusterRestore, 'id' | 'record'>,
    folder: string,
    commit: (control: DataControlFile) => Promise<void>,
    signal: AbortSignal,
  ): Promise<void> {
    const options = this.#options;
    this.#isSwapping = true;
    try {
      await finishExchange(options);
      if ((await this.#control(folder, signal)) !== undefined) {
        const control = await this.requireFitting(folder, record.system, signal);
        await endOrphans(options, signal);
        await this.#configure(folder);
        await commit(control);
        await exchangeData(options, { aside: await sideFolder(options, `kept-${id}`), next: folder });
      }
      await removeFile(join(options.dataDirectory, READY));
    } finally {
      this.#isSwapping = false;
    }
  }

  /** Lets the primary from before a restore keep its data. It must be stopped. @returns whether it has moved the data */
  async keepIfOlder(restored: Restored, signal: AbortSignal): Promise<boolean> {
    const options = this.#options;
    const { member, dataDirectory } = options;
    const aside = await sideFolder(options, `kept-${restored.id}`);
    const control = await this.#control(dataDirectory, signal).catch(() => undefined);
    signal.throwIfAborted();
    const found = { isKept: await exists(aside), isEmpty: await isEmpty(dataDirectory) };
    if (!mustKeep(restored, { ...found, member, timeline: control?.timeline })) return false;
    await saveConfiguration(options);
    await exchangeData(options, { aside });
    return true;
  }

  /** A swap that has begun goes on even if its operation is cancelled, and keeps its data. */
  async dropPrepared(): Promise<void> {
    if (this.#isSwapping) return;
    const folder = await sideFolder(this.#options, 'restore');
    await killRestored(folder);
    await dropData(this.#options, folder);
  }

  /** @returns undefined if there is no such data, for example because it is in use already */
  async #control(folder: string, signal: AbortSignal): Promise<DataControlFile | undefined> {
    const { binDir, local } = this.#options;
    if (!(await exists(join(folder, 'global', 'pg_control')))) return undefined;
    return readControlFile(folder, { binDir, timeout: local.timeout }, signal);
  }

  async #configure(folder: string): Promise<void> {
    await killRestored(folder);
    await saveConfiguration(this.#options);
    await restoreConfiguration(this.#options, folder);
    await makeStandby(this.#options, undefined, folder);
  }

  async #serverOn(data: string): Promise<SeparateServer> {
    // A member can be rebuilt while it prepares a restore.
    const name = data.endsWith('.pgcm-new') ? 'rebuild' : 'restore';
    const server = new SeparateServer(this.#options, data, statePath(this.#options.stateDirectory, name));
    await removeTree(server.folder);
    await makeFolder(server.folder);
    return server;
  }

  /** After a failure, the caller deletes the data. */
  async #build(data: string, { reserve, use, ...how }: Build, signal: AbortSignal): Promise<RecoveredData> {
    const options = this.#options;
    const tool = this.#tool;
    const server = await this.#serverOn(data);
    const ground = await memberGround(options, data);
    const room = new Room('the restore', options.member, reserve);
    const recovered = await room.watching(signal, async (on) => {
      const result = await recover({ options, tool, server, ground, room, ...how }, on);
      await use?.(server, on);
      await server.shutDown(on);
      return result;
    });
    await ground.finish?.();
    await moveTree(join(data, SAVED_SETTINGS), join(data, 'postgresql.auto.conf'));
    await writeSettings(data, { restore_command: undefined, recovery_target_timeline: undefined });
    return recovered;
  }
}
