import type { BackupNews, BackupPolicy, BackupState, BackupStore } from '../../domain/backup/backup.js';
import { lastingHold, sparedBackup, surplusOf } from '../../domain/backup/backup-retention.js';
import {
  dueBackup,
  hasJustFailed,
  isFuture,
  openRequest,
  servedBy,
} from '../../domain/backup/backup-schedule.js';
import type { Coordination } from '../../domain/cluster/coordination.js';
import type { Journal } from '../../domain/operations/operation.js';
import { mayExpire, type ExpiryEvidence, type ExpiryPermit } from '../../domain/permits/expiry.js';
import type { Entitlement } from '../../domain/replication/entitlement.js';
import { describeError } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { Flush } from './flush.js';
import type { Coverage, GapWatch } from './gaps.js';
import type { Jobs, Try } from './jobs.js';
import type { LocalBackups } from './local.js';

const USUAL_BACKLOG: Milliseconds = 5_000;

/** WAL that waits this long counts as a problem by itself. */
const LONGEST_BACKLOG: Milliseconds = 5 * 60_000;
const BACKLOG_PROBLEM =
  "it takes the WAL too slowly, or not at all. See the errors of pgBackRest in PostgreSQL's log";

const EXPIRY_RETRY: Milliseconds = 60_000;

export interface TermOptions {
  readonly record: Entitlement;
  readonly shared: { readonly coordination: Coordination | undefined };
  readonly journal: Pick<Journal, 'add'>;
  readonly local: LocalBackups;
  readonly jobs: Jobs;
  readonly store: Pick<BackupStore, 'putState'>;
  readonly log: Log;
}

type Survey = Coverage & ExpiryEvidence;

/** What a member does for one repository while it is the primary of one timeline. */
export class Term {
  readonly #options: TermOptions;
  #state: BackupState;
  #watch: GapWatch | undefined;
  #flush: Flush | undefined;
  /** The end of the last verification that was seen. */
  #verifiedAt: string | undefined;
  /** The gap for which the last backup was made. If that has not closed it, another one would not either. */
  #answeredGap: string | undefined;
  /** The circumstances of the last backup. After a failure, a new setup or a new gap does not wait for the retry. */
  #tried = '';
  /** An expiry also removes what an interrupted backup or expiry has left. So it can be due without a surplus. */
  #isExpiryOwed = false;
  #failedExpiry: { readonly at: Milliseconds; readonly keep: string; readonly problem: string } | undefined;

  /** @param stored what the last primary has published */
  constructor(options: TermOptions, repository: string, stored: BackupState | undefined) {
    this.#options = options;
    const blank = {
      repository,
      backups: [],
      archivedAt: undefined,
      problem: '',
      last: undefined,
      flushed: '',
    };
    this.#state = stored ?? blank;
  }

  /**
   * Looks at the repository, publishes its state, and starts the job that is due.
   * @returns false if another iteration should follow soon
   */
  async iterate(policy: BackupPolicy, news: BackupNews, signal: AbortSignal): Promise<boolean> {
    const { jobs, local, store } = this.#options;
    await this.#followFlush(news, signal);
    // What a job does from here on may be missing in the survey. Its end brings another iteration.
    const [job, { last }] = [jobs.running, this.#state];
    // Half-deleted WAL would look like a gap.
    const survey = job?.kind === 'expire' ? undefined : await this.#survey(policy, news, signal);
    const archivedAt = (await local.archivedAt(signal)) ?? this.#state.archivedAt;
    this.#update({
      archivedAt: isFuture(archivedAt, Date.now()) ? undefined : archivedAt,
      writtenAt: new Date().toISOString(),
    });
    await store.putState({ ...this.#state, last }, signal);
    if (job === undefined) {
      // The expiry comes first, because the backup may need the room.
      if (survey !== undefined) this.#startExpiry(policy, survey, signal);
      this.#startBackup(policy, news, survey, signal);
    }
    return survey?.isSettled !== false && this.#state.flushing === undefined;
  }

  async #followFlush(news: BackupNews, signal: AbortSignal): Promise<void> {
    const request = openRequest(news, 'archive', this.#state.flushed)?.id;
    this.#update({ flushing: undefined });
    if (request === undefined) return;
    if (this.#flush?.request !== request) this.#flush = new Flush(request, this.#options.local);
    const flushing = await this.#flush.follow(signal);
    this.#update(
      flushing === undefined ? { flushed: request, unflushed: this.#flush.left || undefined } : { flushing },
    );
  }

  #update(change: Partial<BackupState>): void {
    this.#state = { ...this.#state, ...change };
  }

  /** @returns undefined if the repository cannot be read */
  async #survey(
    policy: BackupPolicy,
    { verified }: BackupNews,
    signal: AbortSignal,
  ): Promise<Survey | undefined> {
    const { local, record, shared, log } = this.#options;
    const watch = (this.#watch ??= await local.gapWatch(record.timeline, signal));
    if (verified?.last.problem && verified.last.at !== this.#verifiedAt) watch.distrust();
    this.#verifiedAt = verified?.last.at;
    const archiver = await local.archiver(signal);
    try {
      const contents = await local.contents(record, signal);
      const coverage = await watch.look(
        contents,
        archiver.position,
        signal,
        archiver.backlog > USUAL_BACKLOG,
      );
      const { gap, ranges = this.#state.ranges } = coverage;
      if (gap !== undefined && gap !== this.#state.gap)
        log.warn(events.backupError, { error: `${gap} is missing` }, 'the WAL archive has a gap');
      const problems = [
        archiver.problem,
        await local.warning(policy, contents.backups, signal),
        coverage.problem,
        this.#failedExpiry?.problem,
        archiver.backlog > LONGEST_BACKLOG ? BACKLOG_PROBLEM : '',
      ];
      const { backups, allBackups } = contents;
      const firstBackupAt = this.#state.firstBackupAt ?? backups[0]?.endedAt;
      this.#update({ backups, firstBackupAt, ranges, gap, problem: problems.find(Boolean) ?? '' });
      const known = shared.coordination ?? {};
      const spared = sparedBackup(known, allBackups);
      const isHeld =
        lastingHold(known) !== undefined && surplusOf(policy, allBackups, coverage.newest, spared).length > 0;
      const { heldSince = new Date().toISOString() } = this.#state;
      this.#update({ spared, heldSince: isHeld ? heldSince : undefined });
      return { ...coverage, allBackups, firstBackupAt };
    } catch (error) {
      signal.throwIfAborted();
      this.#update({ problem: describeError(error) });
      return undefined;
    }
  }

  #startExpiry(policy: BackupPolicy, survey: Survey, signal: AbortSignal): void {
    const { jobs, local, shared } = this.#options;
    const failed = this.#failedExpiry;
    if (failed?.keep === policy.keep && monotonic() - failed.at < EXPIRY_RETRY) return;
    const permit = mayExpire(shared.coordination ?? {}, survey);
    if (permit === undefined || (permit.scope.surplus.length === 0 && !this.#isExpiryOwed)) return;
    const work = async (on: AbortSignal): Promise<void> => {
      this.#isExpiryOwed = true;
      try {
        await local.expire(permit, on);
        [this.#isExpiryOwed, this.#failedExpiry] = [false, undefined];
      } catch (error) {
        if (!on.aborted)
          this.#failedExpiry = { at: monotonic(), keep: policy.keep, problem: describeError(error) };
        return;
      }
      await this.#recordExpiry(permit, signal);
    };
    jobs.start('expire', policy, work, signal);
  }

  async #recordExpiry({ scope, reason }: ExpiryPermit, signal: AbortSignal): Promise<void> {
    const { journal, log } = this.#options;
    if (scope.surplus.length === 0) return;
    for (const { label } of scope.surplus)
      log.info(events.backupEnd, { job: 'expire' }, `the backup ${label} has expired`);
    const text = `the backups and the WAL before ${scope.kept[0]?.label ?? ''} have expired, because ${reason}`;
    // With one id, each entry replaces the last. So the routine pushes no failover out of the history.
    const entry = { id: 'expiry', kind: 'expiry', at: new Date().toISOString(), by: '', text };
    await journal.add({ ...entry, elapsed: undefined, outcome: undefined }, signal);
  }

  #startBackup(
    policy: BackupPolicy,
    news: BackupNews,
    survey: Survey | undefined,
    signal: AbortSignal,
  ): void {
    const { jobs, local } = this.#options;
    const { backups, served, last } = this.#state;
    // A failover that loses commits can leave every backup outside the cluster's history.
    const gap = survey?.gap ?? (survey?.newest === undefined ? 'everything' : undefined);
    const request = openRequest(news, 'backup', last?.request);
    const type = dueBackup(policy, backups, Date.now(), served);
    // A differential backup closes a gap too, and pushes no full one out of the retention.
    const isDue = type !== undefined || (gap !== undefined && gap !== this.#answeredGap);
    const circumstances = JSON.stringify([policy, gap !== undefined]);
    const mustWait = circumstances === this.#tried && hasJustFailed(policy, last, Date.now());
    if (request === undefined && (!isDue || survey === undefined || mustWait)) return;
    const isFull = request?.isFull === true || type === 'full';
    const job: Try = {
      kind: 'backup',
      request,
      work: (onProgress, on) => local.backUp(isFull, onProgress, on),
      onResult: (result) => {
        this.#tried = circumstances;
        this.#update({ last: { ...result, request: request?.id ?? last?.request ?? '' } });
        if (result.problem !== '') return;
        this.#update({ served: servedBy(policy) });
        if (request !== undefined || type !== undefined) this.#update({ regular: result.label });
        [this.#answeredGap, this.#isExpiryOwed] = [gap, true];
      },
    };
    jobs.attempt(job, policy, signal);
  }
}
