import type { Coordination, ListedMember } from '../../domain/cluster/coordination.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { Spec } from '../../domain/operations/spec.js';
import type { Milliseconds } from '../../domain/time.js';
import { runWithDeadline } from '../../util/time/deadline.js';
import { LogOnce } from '../../util/tasks/log-once.js';
import type { Service } from '../../util/tasks/service-group.js';
import { periodically } from '../../util/tasks/periodically.js';
import {
  BEAT_INTERVAL,
  DEPARTURE,
  heartbeatName,
  heartbeatText,
  isHeartbeat,
  listRepository,
  type HeartbeatFiles,
  type WrittenWal,
} from '../../adapters/pgbackrest/heartbeats.js';
import { SITE_RECORD } from './site-record.js';
import { superviseRounds } from '../../util/tasks/rounds.js';
import { untilBeat } from '../../util/time/beat.js';
import { requireNoSuccessor, SUCCESSOR_RECORD } from './successor.js';
import type { Entitlement } from '../../domain/replication/entitlement.js';
import type { LocalAnswer } from '../../domain/replication/local-role.js';

export interface PresenceParts {
  readonly files: HeartbeatFiles;
  readonly isConfiguredFor: (repository: string) => Promise<boolean>;
  readonly readSite: (spec: Spec, signal: AbortSignal, missingFiles?: readonly string[]) => Promise<string>;
}

export interface PresenceOptions {
  readonly self: Pick<ListedMember, 'name' | 'host'>;
  /** Undefined until etcd has been read. */
  readonly known: () => Pick<Coordination, 'spec' | 'members'> | undefined;
  readonly record?: () => Entitlement | undefined;
  readonly answer?: () => LocalAnswer | undefined;
  readonly missingFiles?: () => readonly string[] | undefined;
  readonly isPrimary: () => boolean;
  /** Whether PostgreSQL's files say that backups are on. This counts while etcd cannot say it. */
  readonly wasOn: () => Promise<boolean>;
  /** Only a cluster with backups loads these. */
  readonly parts: () => Promise<PresenceParts>;
  readonly log: Log;
}

export interface Pace {
  /** Between two looks at the spec and the rules, between two heartbeats, and after a failure. */
  readonly look: Milliseconds;
  readonly beat: Milliseconds;
  readonly retry: Milliseconds;
}

const PACE: Pace = { look: superviseRounds.repository, beat: BEAT_INTERVAL, retry: 5_000 };

const ITERATION_LIMIT: Milliseconds = 120_000;

/**
 * Shows in the repository that this cluster lives, and how it is set up. Every member writes a heartbeat, whatever its
 * PostgreSQL does. The primary also writes the record of the site.
 */
export class Presence implements Service {
  readonly name = 'keeping the heartbeat in the repository';
  readonly #options: PresenceOptions;
  readonly #pace: Pace;
  readonly #problems = new LogOnce();
  /** The heartbeats of this cluster's members. One that has just left may have written once more. */
  readonly #own = new Set<string>();
  /** The top folder of the repository at the last heartbeat. */
  #seen: { readonly repository: string | undefined; readonly files: ReadonlyMap<string, Date> } | undefined;
  /** The record that is known to be stored, and the time of its file at the last heartbeat. */
  #recorded = '';

  constructor(options: PresenceOptions, pace: Pace = PACE) {
    this.#options = options;
    this.#pace = pace;
  }

  async run(signal: AbortSignal): Promise<void> {
    await Promise.all([
      this.#repeat('write its heartbeat to the repository', (on) => this.#beat(on), signal),
      this.#repeat('save the access rules in the repository', (on) => this.#record(on), signal),
    ]);
  }

  async #beat(signal: AbortSignal): Promise<Milliseconds> {
    const { self, known, wasOn, parts, answer } = this.#options;
    const { isOn = known() === undefined && (await wasOn()), repository } = known()?.spec?.backup ?? {};
    if (!isOn) return this.#pace.look;
    const { files, isConfiguredFor } = await parts();
    if (repository !== undefined && !(await isConfiguredFor(repository))) return this.#pace.look;
    const found = await listRepository(files, signal);
    await this.#requireNoSuccessor(files, found, signal);
    for (const { host } of known()?.members ?? []) this.#own.add(heartbeatName(host));
    if (repository !== undefined && this.#seen?.repository === repository)
      this.#warnOfStrangers(this.#seen.files, found);
    this.#seen = { repository, files: found };
    await files.writeText(heartbeatName(self.host), heartbeatText(self.name, writtenWal(answer?.())), signal);
    // The spec may have changed during this beat, and a member without etcd may have missed the change.
    const { backup } = known()?.spec ?? {};
    if (found.has(DEPARTURE) && backup?.isOn === true && backup.repository === repository)
      await files.remove(DEPARTURE, signal);
    return this.#pace.beat;
  }

  async #requireNoSuccessor(
    files: HeartbeatFiles,
    found: ReadonlyMap<string, Date>,
    signal: AbortSignal,
  ): Promise<void> {
    const record = this.#options.record?.();
    if (record !== undefined && found.has(SUCCESSOR_RECORD)) await requireNoSuccessor(files, record, signal);
  }

  #warnOfStrangers(before: ReadonlyMap<string, Date>, now: ReadonlyMap<string, Date>): void {
    const { known, log } = this.#options;
    for (const [name, time] of now) {
      if (!isHeartbeat(name) || this.#own.has(name) || time.getTime() === before.get(name)?.getTime())
        continue;
      if (!this.#problems.isNew('strangers', name)) continue;
      const text =
        `another cluster writes to the repository ${known()?.spec?.backup?.location ?? ''}, so a restore may get its data. ` +
        'Stop that cluster, and give this one a new repository: pgcm backup setup DIRECTORY';
      log.warn(events.backupError, { file: name }, text);
    }
  }

  async #record(signal: AbortSignal): Promise<Milliseconds> {
    const { known, isPrimary, parts } = this.#options;
    const spec = known()?.spec;
    if (spec?.backup?.isOn !== true || !isPrimary()) {
      this.#recorded = '';
      return this.#pace.look;
    }
    const { files, isConfiguredFor, readSite } = await parts();
    const text = await readSite(spec, signal, this.#options.missingFiles?.());
    const wanted = JSON.stringify([spec.backup.repository, this.#seen?.files.get(SITE_RECORD), text]);
    if (wanted === this.#recorded || !(await isConfiguredFor(spec.backup.repository))) return this.#pace.look;
    await this.#requireNoSuccessor(files, await listRepository(files, signal), signal);
    // A damaged record is replaced too.
    const stored = await files.readText(SITE_RECORD, signal).catch(() => undefined);
    if (stored !== text) await files.writeText(SITE_RECORD, text, signal);
    this.#recorded = wanted;
    return this.#pace.look;
  }

  /** @param iterate returns the time until the next one */
  async #repeat(
    what: string,
    iterate: (signal: AbortSignal) => Promise<Milliseconds>,
    signal: AbortSignal,
  ): Promise<void> {
    const { self, log } = this.#options;
    const { look, retry } = this.#pace;
    let pause = look;
    // A single failure is normal: PostgreSQL may have just been stopped.
    const reportFrom = 2;
    const onError = (error: string, failures: number): void => {
      if (failures === reportFrom)
        log.warn(events.backupError, { error }, `${self.name} could not ${what}, and keeps trying`);
    };
    const backoff = { min: retry, max: retry };
    await periodically(
      { interval: () => untilBeat(pause), onError, reportFrom, backoff },
      signal,
      async () => {
        pause = await runWithDeadline(`${self.name} tried to ${what}`, ITERATION_LIMIT, signal, iterate);
      },
    );
  }
}

/** A standby that streams tells it too, because a primary that cannot archive may not get its heartbeat out either. */
function writtenWal(answer: LocalAnswer | undefined): WrittenWal | undefined {
  if (answer === undefined || (answer.inRecovery && !answer.receives)) return undefined;
  const { system, position, inRecovery, timeline, received = 0 } = answer;
  return { system, position, timeline: inRecovery ? received : timeline };
}
