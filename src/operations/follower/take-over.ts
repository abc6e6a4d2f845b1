import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { PgBackRest, despiteOutages } from '../../adapters/pgbackrest/pgbackrest.js';
import { exchangeData, finishExchange } from '../../adapters/postgres/disk/exchange.js';
import { exists, isEmpty, namesIn, WAL } from '../../adapters/postgres/disk/layout.js';
import { sideFolder } from '../../adapters/postgres/disk/side-folders.js';
import { replaceDurably } from '../../adapters/postgres/files.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import { makeStandby, writeSettings } from '../../adapters/postgres/settings/settings.js';
import { historyName } from '../../adapters/postgres/wal/timeline-history.js';
import { SEGMENT_NAME, timelineOf } from '../../adapters/postgres/wal/wal-segment.js';
import { describeError, PgcmError } from '../../domain/errors.js';
import { formatPosition } from '../../domain/replication/wal-position.js';
import { removeFile } from '../../util/files/folders.js';
import { ifExists } from '../../util/files/if-exists.js';
import { usableMemory } from '../../util/memory.js';
import { announceSuccessor } from '../backup/successor.js';
import { replayBuffers } from '../restore/buffers.js';
import { SAVED_SETTINGS, type NeededSettings } from '../restore/data-settings.js';
import { closedDatabases } from '../restore/databases.js';
import { endFetching } from '../restore/fetching.js';
import { configureMember, prepareRoles, siteIn } from '../restore/first-member.js';
import { withLoadableLibraries } from '../restore/libraries.js';
import { inheritRoles } from '../restore/logins/first-roles.js';
import { recordedAfter } from '../restore/logins/present-roles.js';
import { disableSubscriptions } from '../restore/logical.js';
import { TIMELINES_AHEAD } from '../restore/member-data.js';
import { endOfReplay, steerTimeline, targetSettings } from '../restore/recover.js';
import { replay } from '../restore/replay.js';
import { killRestored } from '../restore/separate-server.js';
import { FollowerData } from './data.js';
import type { FutureHost } from './readiness.js';
import { describeStop, type StopPoint } from './stop-point.js';
import { AS_REPLAYED } from '../../domain/backup/restore-target.js';
import { hasEndedEarly } from '../restore/last-segment.js';
import { anyRepository } from './earlier.js';
import { planTakeover, TAKE_AS_IT_IS, type TakeoverPlan, type TakeoverSource } from './takeover-plan.js';
import { lastReplayedCommitTime } from '../../adapters/postgres/output/replay-log.js';

/** Makes a follower's data that of a new cluster's first member. It can be repeated after an interruption. */
export class FollowerTakeover {
  readonly #data: FollowerData;
  readonly #source: TakeoverSource;
  /** With the kit of this command, which the new cluster goes on using. */
  readonly #tool: PgBackRest;

  private constructor(data: FollowerData, source: TakeoverSource) {
    this.#data = data;
    this.#source = source;
    this.#tool = new PgBackRest(data.options);
  }

  /** Undefined on a host that is no follower. */
  static async find(options: ServerOptions, source: TakeoverSource): Promise<FollowerTakeover | undefined> {
    const data = await FollowerData.find(options);
    if (data === undefined) return undefined;
    const refusal = (why: string): PgcmError =>
      new PgcmError('refused', `${options.member} is a follower, ${why}`);
    if (source.isClone === true || !['end', 'time'].includes(source.target.kind))
      throw refusal(
        `which becomes a cluster with all WAL, with --to TIME, or with --to ${AS_REPLAYED}. For a clone or another target, use another host`,
      );
    if (data.record.dataDirectory !== options.dataDirectory)
      throw refusal(
        `whose data is meant for ${data.record.dataDirectory}, not for ${options.dataDirectory}. Check the kit`,
      );
    // With an outdated kit, the source would seem silent. With that of another cluster, its passwords would be wrong.
    if (data.record.location !== source.policy.location)
      throw refusal(
        `whose repository is ${data.record.location}, not ${source.policy.location}. Check the kit and --repository. To change the repository, add --follow`,
      );
    return new FollowerTakeover(data, source);
  }

  /** Finds all that would refuse the takeover. The follower may run meanwhile. */
  async check(host: FutureHost | undefined, signal: AbortSignal): Promise<void> {
    if (await this.#isInPlace()) return;
    // The replay could pass the time while this check waits for the source's silence.
    const isPaused = this.#source.target.kind === 'time' && (await this.#data.pause.request(signal));
    try {
      await this.#plan(host, signal);
    } catch (error) {
      if (!isPaused || !(error instanceof PgcmError)) throw error;
      throw new PgcmError(error.code, `${error.message}. The replay stays paused. See: pgcm status`, {
        cause: error,
      });
    } finally {
      await this.#tool.forgetKeys();
    }
  }

  /** The follower's service must be stopped. */
  async run(signal: AbortSignal): Promise<void> {
    const { options, files, server } = this.#data;
    if (!(await this.#isInPlace())) {
      await this.#data.pause.reconcile(signal);
      await this.#prepareData(await this.#plan(undefined, signal), signal);
      await exchangeData(options, { aside: await sideFolder(options, 'old'), next: server.data });
    }
    await removeFile(join(options.dataDirectory, SAVED_SETTINGS));
    await files.remove();
  }

  async #isInPlace(): Promise<boolean> {
    const { options, server } = this.#data;
    await finishExchange(options);
    return !(await isEmpty(options.dataDirectory)) && !(await exists(join(server.data, 'PG_VERSION')));
  }

  #plan(host: FutureHost | undefined, signal: AbortSignal): Promise<TakeoverPlan> {
    return planTakeover({ data: this.#data, source: this.#source, tool: this.#tool }, host, signal);
  }

  async #prepareData(plan: TakeoverPlan, signal: AbortSignal): Promise<void> {
    const { options, files, server } = this.#data;
    const { settings, warnings } = await this.#promote(plan, signal);
    const reached = await endOfReplay(server, signal);
    await this.#requireReached(plan, reached, signal);
    const old = siteIn(await files.site(), this.#source);
    const { target, isAsReplayed, isForced } = this.#source;
    const lastCommitAt = await this.#lastCommitAt();
    const lastCommit = lastCommitAt === undefined ? undefined : new Date(lastCommitAt);
    const end = target.kind === 'time' ? target.time : lastCommit;
    const last = target.kind === 'time' || isAsReplayed ? recordedAfter(old.site, end) : undefined;
    const roles = await inheritRoles(options, server, last, isForced, signal);
    const notes = [
      lastCommitAt === undefined
        ? 'No commit was replayed after the backup'
        : `The last commit is from ${lastCommitAt}. Any later commit of the source is missing`,
      ...describeLeftOut(plan, reached),
      ...warnings,
      ...roles.notes,
      ...(await closedDatabases(server, signal)),
      ...(await disableSubscriptions(server, signal)),
    ];
    await prepareRoles(options, server, signal);
    const timeline = await server.timeline(signal);
    await server.shutDown(signal);
    const whyNoBackups = await this.#claimRepository(plan, timeline, signal);
    notes.push(
      whyNoBackups === undefined
        ? `New backups go to ${this.#source.policy.location}`
        : `Backups are off, because ${whyNoBackups}. Run: pgcm backup setup NEW_LOCATION`,
    );

    // The saved file stays until the end, because a second attempt must start without these settings too.
    await replaceDurably(
      join(server.data, 'postgresql.auto.conf'),
      await readFile(join(server.data, SAVED_SETTINGS)),
    );
    await writeSettings(server.data, { restore_command: undefined, recovery_target_timeline: undefined });
    const found = {
      ...old,
      settings,
      warnings: notes,
      config: old.site?.config,
      hostLists: roles.hostLists,
      lacksRepository: whyNoBackups !== undefined,
    };
    await configureMember(options, server.data, this.#source, found, signal);
    await makeStandby(options, undefined, server.data);
  }

  /** Replays the rest, and leaves the server running on a new timeline. */
  async #promote(
    { last, stop, highest = 0, earlier = [] }: TakeoverPlan,
    signal: AbortSignal,
  ): Promise<NeededSettings> {
    const data = this.#data;
    const { server } = data;
    this.#source.onProgress('replaying the rest of the WAL');
    await killRestored(server.data);
    const isPromoted = await data.isPromoted(signal);
    const places = await data.prepareStart(isPromoted ? undefined : 'recovery.signal', signal);
    if (!isPromoted && last === undefined) await data.endWalAtPause(signal);
    const before = isPromoted ? undefined : stop?.before;
    // If this command fails, the service starts again. It must not replay what is to be left out.
    if (before !== undefined) await data.files.savePause(await data.position(signal));
    if (last !== undefined) await data.files.saveReleased(last);
    const released = timelineOf(await data.requireReleased());
    const timeline = last === undefined ? await this.#lastLocalTimeline(released) : released;
    if (!isPromoted)
      await this.#steer(timeline, Math.max(highest, released) + TIMELINES_AHEAD, earlier, signal);
    const needed = await data.neededSettings(signal);
    const settings = {
      ...replayBuffers(Infinity, await usableMemory()),
      restore_command: last === undefined ? 'false' : await data.restoreCommand(this.#tool, earlier, false),
      recovery_target_timeline: String(timeline),
      ...targetSettings({ kind: 'end' }, before),
      archive_mode: 'on',
    };
    const { isReady, ...used } = await withLoadableLibraries(server, needed.settings, (loadable) =>
      replay(server, { ...loadable, ...settings }, places, data.placeFor.bind(data), signal),
    );
    await endFetching(server.data, signal);
    if (!isReady)
      throw new PgcmError(
        'unavailable',
        `the replay failed on ${data.options.member}: ${await server.failure()}. Remove the cause, and run the command again`,
      );
    return used;
  }

  async #lastLocalTimeline(released: number): Promise<number> {
    const segments = (await namesIn(join(this.#data.server.data, WAL))).filter((name) =>
      SEGMENT_NAME.test(name),
    );
    return Math.max(1, ...segments.map(timelineOf).filter((one) => one <= released));
  }

  /** An interrupted attempt may have left history files for later timelines. */
  async #steer(
    timeline: number,
    next: number,
    earlier: readonly PgBackRest[],
    signal: AbortSignal,
  ): Promise<void> {
    const { data } = this.#data.server;
    for (const name of await namesIn(join(data, WAL)))
      if (name.endsWith('.history') && timelineOf(name) > timeline) await removeFile(join(data, WAL, name));
    const file = join(data, WAL, historyName(timeline));
    if (timeline > 1 && !this.#source.isAsReplayed)
      await anyRepository(this.#tool, earlier).fetch(historyName(timeline), file, data, signal);
    await steerTimeline(data, { timeline, history: (await ifExists(readFile(file, 'utf8'))) ?? '' }, next);
  }

  async #requireReached({ stop }: TakeoverPlan, reached: bigint, signal: AbortSignal): Promise<void> {
    const { server } = this.#data;
    const why = this.#source.isAsReplayed ? undefined : await this.#whyWrongEnd(stop, reached, signal);
    if (why === undefined) return;
    await server.shutDown(signal);
    throw new PgcmError(
      'refused',
      `the replay has ended at ${formatPosition(reached)}, but ${why}. See ${server.logFile}. ${TAKE_AS_IT_IS}`,
    );
  }

  /** WAL may be damaged, or an interrupted attempt may have had another target. */
  async #whyWrongEnd(
    stop: StopPoint | undefined,
    reached: bigint,
    signal: AbortSignal,
  ): Promise<string | undefined> {
    const data = this.#data;
    if (stop?.before !== undefined) {
      const hasSameCommits =
        (stop.lastKept?.position ?? 0n) < reached && reached <= (stop.leftOut?.first.position ?? reached);
      return hasSameCommits ? undefined : `that time is at ${formatPosition(stop.before)}`;
    }
    const released = await data.requireReleased();
    const end = { segment: released, segmentSize: (await data.control(signal)).segmentSize, reached };
    return (await hasEndedEarly(this.#tool, data.server, end, signal))
      ? `the archive goes on to the end of ${released}`
      : undefined;
  }

  /** The log names it only if this start has replayed a commit. */
  async #lastCommitAt(): Promise<string | undefined> {
    const { files, server } = this.#data;
    const report = await files.report();
    const logged = lastReplayedCommitTime(await server.log());
    const lastCommitAt = logged === undefined ? report?.lastCommitAt : new Date(logged).toISOString();
    await files.saveReport({ problems: [], ...report, lastCommitAt });
    return lastCommitAt;
  }

  /** @returns why the new cluster must not use the repository, if so */
  async #claimRepository(
    { highest }: TakeoverPlan,
    timeline: number,
    signal: AbortSignal,
  ): Promise<string | undefined> {
    if (highest === undefined) return 'the repository of the source cannot be used';
    const { options, record } = this.#data;
    try {
      const successor = { member: options.member, system: record.system, timeline };
      await despiteOutages(() => announceSuccessor(this.#tool, successor, signal), signal);
      return undefined;
    } catch (error) {
      signal.throwIfAborted();
      return describeError(error);
    }
  }
}

function describeLeftOut({ stop, archiveEnd = 0n }: TakeoverPlan, reached: bigint): readonly string[] {
  const range = `from ${formatPosition(reached)} to ${formatPosition(archiveEnd)}`;
  return [
    ...(stop === undefined ? [] : [describeStop(stop)]),
    ...(reached < archiveEnd ? [`The archived WAL ${range} is left out, with any commits in it`] : []),
  ];
}
