import type {
  Attempt,
  BackupPolicy,
  BackupRequest,
  BackupState,
  BackupStore,
  Job,
} from '../domain/backup.js';
import {
  dueBackup,
  hasJustFailed,
  isVerifyDue,
  lastSlot,
  mustYield,
  newsOf,
  openRequest,
  verifier,
} from '../domain/backup-schedule.js';
import type { Coordination, MemberReport } from '../domain/coordination.js';
import type { Entitlement } from '../domain/entitlement.js';
import { describeError } from '../domain/errors.js';
import { events } from '../domain/events.js';
import type { Log } from '../domain/log.js';
import { running, type Journal } from '../domain/operation.js';
import type { Milliseconds } from '../domain/time.js';
import { monotonic } from '../util/clock.js';
import { sleep, withEither } from '../util/deadline.js';
import { LogOnce } from '../util/log-once.js';
import type { Service } from '../util/service-group.js';
import { WakeUp } from '../util/wake-up.js';
import type { LocalBackups } from './local.js';
import type { OnProgress } from './recover.js';

export interface KeeperOptions {
  readonly member: string;
  readonly shared: {
    readonly coordination: Coordination | undefined;
    readonly trusted: Entitlement | undefined;
    report(name: string): MemberReport | undefined;
  };
  readonly store: Pick<BackupStore, 'putState' | 'putVerified'>;
  readonly journal: Pick<Journal, 'add'>;
  readonly local: () => Promise<LocalBackups>;
  readonly onJob: (job: Job | undefined) => void;
  readonly log: Log;
}

/** How often the primary reports on the archive, and how often it reads the repository, unless a backup is due. */
const INTERVAL: Milliseconds = 60_000;
const SURVEY_INTERVAL: Milliseconds = 10 * 60_000;

/** WAL that waits this long makes the primary look at the repository, and then counts as a problem by itself. */
const SUSPICIOUS_BACKLOG: Milliseconds = 20_000;
const LONGEST_BACKLOG: Milliseconds = 5 * 60_000;
const BACKLOG_PROBLEM =
  "it takes the WAL too slowly, or not at all. See the errors of pgBackRest in PostgreSQL's log";

const RETRY: Milliseconds = 5_000;

/** A new primary first lets its clients catch up, and its predecessor archive what it has. */
const SETTLE_TIME: Milliseconds = 3_000;

interface Running {
  readonly kind: 'backup' | 'verify';
  readonly repository: string;
  readonly abort: AbortController;
  readonly done: Promise<void>;
}

/** Makes backups on the primary, and verifies them on a standby. Every member runs this service. */
export class BackupKeeper implements Service {
  readonly name = 'keeping the backups';
  readonly #options: KeeperOptions;
  readonly #wake = new WakeUp();
  readonly #problems = new LogOnce();
  #configured = '';
  #job: Running | undefined;
  /** What this member has found out as the primary of `timeline`. */
  #term:
    | {
        readonly key: string;
        readonly since: Milliseconds;
        state?: BackupState;
        surveyedAt?: Milliseconds;
        hasNoGaps?: boolean;
      }
    | undefined;
  /** The watch of etcd shows this member's own result only after a moment. */
  #verified: Attempt | undefined;
  #seen = '';

  constructor(options: KeeperOptions) {
    this.#options = options;
  }

  /** Call this when something has changed in etcd. */
  wake(): void {
    const known = this.#options.shared.coordination;
    if (known?.spec?.backup === undefined) return;
    if (this.#job !== undefined && !this.#mayRun(this.#job, known)) this.#job.abort.abort();
    const { requests, state } = newsOf(known);
    const facts = [known.spec.backup, requests, state?.backups.at(-1)?.label, mustYield(known)];
    const seen = JSON.stringify([...facts, this.#timeline, this.#isVerifier(known)]);
    if (seen !== this.#seen) this.#wake.now();
    this.#seen = seen;
  }

  async run(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const known = this.#options.shared.coordination;
      const policy = known?.spec?.backup;
      let pause: Milliseconds | undefined;
      try {
        if (known !== undefined && policy !== undefined) pause = await this.#turn(known, policy, signal);
        this.#problems.settle('backups');
      } catch (thrown) {
        const error = describeError(thrown);
        if (!(signal as { aborted: boolean }).aborted && this.#problems.isNew('backups', error))
          this.#options.log.warn(
            events.backupError,
            { error },
            'pgcm could not look after the backups, and tries again',
          );
        pause = RETRY;
      }
      await this.#wake.wait(pause, signal);
    }
    await this.#job?.done;
  }

  /** The timeline, if this member is the working primary. */
  get #timeline(): number | undefined {
    const { shared, member } = this.#options;
    const { primary, timeline } = shared.trusted ?? {};
    return primary === member && shared.report(member)?.primaryOf === timeline ? timeline : undefined;
  }

  #isVerifier(known: Coordination): boolean {
    const { shared, member } = this.#options;
    return verifier(known, shared.trusted?.primary ?? '') === member;
  }

  #mayRun({ kind, repository }: Pick<Running, 'kind' | 'repository'>, known: Coordination): boolean {
    const { shared } = this.#options;
    const { primary = '', timeline } = shared.trusted ?? {};
    if (
      mustYield(known) ||
      known.spec?.backup?.repository !== repository ||
      shared.report(primary)?.primaryOf !== timeline
    )
      return false;
    return kind === 'backup'
      ? this.#timeline !== undefined && known.spec.backup.isOn
      : this.#isVerifier(known);
  }

  /** @returns the time until the next turn */
  async #turn(known: Coordination, policy: BackupPolicy, signal: AbortSignal): Promise<Milliseconds> {
    const local = await this.#options.local();
    const wanted = `${policy.repository} ${policy.keep}`;
    if (wanted !== this.#configured) {
      await local.configure(policy, signal);
      if (this.#job === undefined) await local.tidy(policy);
      this.#configured = wanted;
    }
    if (running(known.operations)?.kind !== 'restore') await local.data.dropPrepared();
    const key = `${this.#options.shared.trusted?.system} ${this.#timeline} ${policy.repository}`;
    if (this.#term?.key !== key) this.#term = { key, since: monotonic() };
    if (known.moves.length > 0) return RETRY;
    const isPrimary = this.#timeline !== undefined;
    if (isPrimary && monotonic() - this.#term.since < SETTLE_TIME)
      return SETTLE_TIME - (monotonic() - this.#term.since);
    if (isPrimary && policy.isOn && !(await local.isArchiving(signal))) return SETTLE_TIME;
    if (isPrimary && policy.isOn) await this.#asPrimary(local, known, policy, signal);
    this.#startVerification(local, policy, signal);
    return Math.min(
      INTERVAL,
      lastSlot(policy, Date.now()) + policy.every - Date.now(),
      policy.verifyEvery || INTERVAL,
    );
  }

  async #asPrimary(
    local: LocalBackups,
    known: Coordination,
    policy: BackupPolicy,
    signal: AbortSignal,
  ): Promise<void> {
    const [term, timeline, news] = [this.#term, this.#timeline, newsOf(known)];
    if (term === undefined || timeline === undefined) return;
    const blank = {
      repository: policy.repository,
      backups: [],
      archivedAt: undefined,
      problem: '',
      last: undefined,
      flushed: '',
    };
    const update = (change: Partial<BackupState>): BackupState =>
      (term.state = { ...(term.state ?? news.state ?? blank), ...change });
    const flush = openRequest(news, 'archive', update({}).flushed);
    if (flush !== undefined) {
      await local.flush(signal);
      update({ flushed: flush.id });
    }
    const request = openRequest(news, 'backup', update({}).last?.request);
    const due = (): ReturnType<typeof dueBackup> =>
      hasJustFailed(policy, update({}).last, Date.now())
        ? undefined
        : dueBackup(policy, update({}).backups, Date.now());
    const backlog = await local.backlogAge(signal);
    const isStale =
      monotonic() - (term.surveyedAt ?? -Infinity) >= SURVEY_INTERVAL ||
      update({}).problem !== '' ||
      backlog > SUSPICIOUS_BACKLOG;
    let isKnown = true;
    if (isStale || (this.#job === undefined && due() !== undefined)) {
      try {
        const { trusted } = this.#options.shared;
        if (trusted !== undefined) await local.followUpgrade(trusted, signal);
        update(await local.survey(policy, signal));
        if (backlog > LONGEST_BACKLOG) update({ problem: update({}).problem || BACKLOG_PROBLEM });
        term.surveyedAt = monotonic();
        if (term.hasNoGaps !== true) await local.fillGaps(timeline, signal);
        term.hasNoGaps = true;
      } catch (error) {
        signal.throwIfAborted();
        isKnown = false;
        update({ problem: describeError(error) });
      }
    }
    const state = update({ archivedAt: (await local.archivedAt(signal)) ?? update({}).archivedAt });
    if (JSON.stringify(state) !== JSON.stringify(news.state))
      await this.#options.store.putState(state, signal);
    const type = isKnown ? due() : undefined;
    if (request === undefined && type === undefined) return;
    const work = (onProgress: OnProgress, on: AbortSignal): Promise<string> =>
      local.backUp(
        request?.isFull === true || type === 'full',
        (percent) => onProgress('copying the data', percent),
        on,
      );
    this.#start('backup', policy, request, work, signal, (last) => {
      update({ last: { ...last, request: request?.id ?? update({}).last?.request ?? '' } });
      term.surveyedAt = -Infinity;
      return Promise.resolve();
    });
  }

  #startVerification(local: LocalBackups, policy: BackupPolicy, signal: AbortSignal): void {
    const { shared, store } = this.#options;
    const news = newsOf(shared.coordination ?? {});
    const stored = news.verified?.last;
    if (this.#verified !== undefined && (stored === undefined || stored.at < this.#verified.at)) return;
    const request = openRequest(news, 'verify', stored?.request);
    if (request === undefined && !(policy.isOn && isVerifyDue(policy, news, Date.now()))) return;
    this.#start(
      'verify',
      policy,
      request,
      (onProgress, on) => local.verify(policy, onProgress, on),
      signal,
      async (result) => {
        const last = { ...result, request: request?.id ?? stored?.request ?? '' };
        const lastGood = last.problem === '' ? last : news.verified?.lastGood;
        await store.putVerified({ repository: policy.repository, last, lastGood }, signal);
        this.#verified = last;
      },
    );
  }

  /** An interrupted job has no result, so it is still due afterwards. */
  #start(
    kind: Running['kind'],
    { repository }: BackupPolicy,
    request: BackupRequest | undefined,
    work: (onProgress: OnProgress, signal: AbortSignal) => Promise<string>,
    signal: AbortSignal,
    onResult: (attempt: Omit<Attempt, 'request'>) => Promise<void>,
  ): void {
    const { member, shared, journal, onJob, log } = this.#options;
    const known = shared.coordination;
    if (this.#job !== undefined || known === undefined || !this.#mayRun({ kind, repository }, known)) return;
    const [abort, began] = [new AbortController(), new Date()];
    const run = async (on: AbortSignal): Promise<void> => {
      onJob({ kind, step: 'starting', percent: 0 });
      const result = await work((step, percent) => onJob({ kind, step, percent }), on).then(
        (label) => ({ label, problem: '' }),
        // A server that was lost fails the job before etcd shows the loss.
        async (error: unknown) =>
          (await sleep(SETTLE_TIME, on)) === 'aborted'
            ? undefined
            : { label: '', problem: describeError(error) },
      );
      if (result === undefined) return;
      const elapsed = Date.now() - began.getTime();
      await onResult({ ...result, member, elapsed, at: new Date().toISOString() });
      const message =
        result.problem ||
        `the backup ${result.label} ${kind === 'backup' ? 'is complete' : 'has passed a restore'}`;
      log[result.problem === '' ? 'info' : 'warn'](
        events.backupEnd,
        { job: kind, elapsed_ms: elapsed },
        message,
      );
      // The routine would push the failovers out of the history.
      if (request === undefined && result.problem === '') return;
      const outcome = { result: result.problem === '' ? 'done' : 'stopped', message } as const;
      const entry = { id: `${kind}-${began.getTime()}`, at: began.toISOString(), by: request?.by ?? '' };
      await journal.add({ ...entry, kind, text: `${kind} on ${member}`, elapsed, outcome }, signal);
    };
    const done = withEither(signal, abort.signal, run)
      .catch((error: unknown) =>
        log.warn(events.backupError, { error: describeError(error) }, 'pgcm could not record a result'),
      )
      .finally(() => {
        this.#job = undefined;
        onJob(undefined);
        this.#wake.now();
      });
    this.#job = { kind, repository, abort, done };
  }
}
