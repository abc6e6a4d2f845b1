import type { BackupPolicy, BackupStore, Job } from '../../domain/backup/backup.js';
import { expiryHold } from '../../domain/backup/backup-retention.js';
import {
  backupToRepeat,
  isVerifyDue,
  lastPassed,
  lastSlot,
  mustYield,
  newsOf,
  openRequest,
  verifier,
} from '../../domain/backup/backup-schedule.js';
import type { Coordination, MemberReport } from '../../domain/cluster/coordination.js';
import type { Entitlement } from '../../domain/replication/entitlement.js';
import { describeError } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import { running, type Journal, mayBeOfKind } from '../../domain/operations/operation.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import type { Service } from '../../util/tasks/service-group.js';
import { WakeUp } from '../../util/tasks/wake-up.js';
import { periodically } from '../../util/tasks/periodically.js';
import { Jobs, type JobKind, type Try } from './jobs.js';
import type { LocalBackups } from './local.js';
import { Term } from './term.js';
import { superviseRounds } from '../../util/tasks/rounds.js';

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

const RETRY: Milliseconds = 5_000;

/** A new primary first lets its clients catch up, and its predecessor archive what it has. */
const SETTLE_TIME: Milliseconds = 3_000;

/** After a promotion or an operation, archiving must be in effect within this time. */
const ARCHIVING_LIMIT: Milliseconds = 60_000;

/** Makes backups on the primary, and verifies them on a standby. Every member runs this service. */
export class BackupKeeper implements Service {
  readonly name = 'keeping the backups';
  readonly #options: KeeperOptions;
  readonly #wake = new WakeUp();
  readonly #jobs: Jobs;
  #configured = '';
  /** Where the backups went at the last iteration, if they were on. */
  #location: string | undefined;
  #role: { readonly key: string; readonly since: Milliseconds; term?: Term } | undefined;
  /** When archiving last had a good reason not to be in effect. */
  #excusedAt: Milliseconds = -Infinity;
  /** The verification that this member's own result has replaced. The watch of etcd shows that only after a moment. */
  #replaced: string | undefined;
  #seen = '';

  constructor(options: KeeperOptions) {
    this.#options = options;
    this.#jobs = new Jobs({
      ...options,
      mayRun: (kind, policy) => this.#mayRun(kind, policy),
      onEnd: () => this.#wake.now(),
    });
  }

  /** Call this when something has changed in etcd. */
  wake(): void {
    const known = this.#options.shared.coordination;
    if (known?.spec?.backup === undefined) return;
    this.#jobs.review();
    const { requests, state, verified } = newsOf(known);
    const news = [requests, state?.backups.at(-1)?.label, verified?.last.at];
    const facts = [known.spec.backup, mustYield(known), expiryHold(known)];
    const seen = JSON.stringify([news, facts, this.#timeline, this.#isVerifier(known)]);
    if (seen !== this.#seen) this.#wake.now();
    this.#seen = seen;
  }

  async run(signal: AbortSignal): Promise<void> {
    const { shared, log } = this.#options;
    let pause: Milliseconds | undefined;
    const onError = (error: string): void =>
      log.warn(events.backupError, { error }, 'pgcm could not look after the backups, and tries again');
    const interval = () => pause;
    const backoff = { min: RETRY, max: RETRY };
    await periodically(
      { interval, first: 'at once', wake: this.#wake, onError, backoff },
      signal,
      async () => {
        const known = shared.coordination;
        const policy = known?.spec?.backup;
        pause = known && policy && (await this.#iterate(known, policy, signal));
      },
    );
    await this.#jobs.running?.done;
  }

  /** The timeline, if this member is the working primary. */
  get #timeline(): number | undefined {
    const { shared, member } = this.#options;
    const { primary, timeline } = shared.trusted ?? {};
    return primary === member && shared.report(member)?.primaryOf === timeline ? timeline : undefined;
  }

  #isVerifier(known: Coordination): boolean {
    const { shared, member } = this.#options;
    return verifier(known, shared.trusted) === member;
  }

  #mayRun(kind: JobKind, { repository, keep }: BackupPolicy): boolean {
    const { shared } = this.#options;
    const { primary = '', timeline } = shared.trusted ?? {};
    const known = shared.coordination;
    const policy = known?.spec?.backup;
    if (known === undefined || mustYield(known) || shared.report(primary)?.primaryOf !== timeline)
      return false;
    // A job that waits for a full repository must make way for the expiry.
    if (policy?.repository !== repository || policy.keep !== keep) return false;
    if (kind === 'verify') return this.#isVerifier(known);
    // A hold also interrupts an expiry that has its permit already.
    return (
      this.#timeline !== undefined && policy.isOn && (kind === 'backup' || expiryHold(known) === undefined)
    );
  }

  /** @returns the time until the next iteration */
  async #iterate(known: Coordination, policy: BackupPolicy, signal: AbortSignal): Promise<Milliseconds> {
    const local = await this.#options.local();
    await this.#departIfLeft(local, policy, signal);
    const wanted = JSON.stringify([policy.repository, policy.keep, policy.toolOptions]);
    if (wanted !== this.#configured) {
      await local.configure(policy, signal);
      if (this.#jobs.running === undefined) await local.tidy(policy);
      this.#configured = wanted;
    }
    if (!mayBeOfKind(running(known.operations), 'restore')) await local.data.dropPrepared();
    const { shared, store, journal, log } = this.#options;
    const record = shared.trusted;
    const key = `${record?.system} ${this.#timeline} ${policy.repository} ${policy.isOn}`;
    if (this.#role?.key !== key) this.#role = { key, since: monotonic() };
    const role = this.#role;
    if (known.moves.length > 0) return RETRY;
    let isSettled = true;
    if (record !== undefined && this.#timeline !== undefined && policy.isOn) {
      if (monotonic() - role.since < SETTLE_TIME) return SETTLE_TIME - (monotonic() - role.since);
      if (mustYield(known)) this.#excusedAt = monotonic();
      const isExcused = monotonic() - Math.max(role.since, this.#excusedAt) < ARCHIVING_LIMIT;
      if (isExcused && !(await local.isArchiving(signal))) return SETTLE_TIME;
      const news = newsOf(known);
      role.term ??= new Term(
        { record, shared, local, store, journal, log, jobs: this.#jobs },
        policy.repository,
        news.state,
      );
      isSettled = await role.term.iterate(policy, news, signal);
    }
    this.#startVerification(local, policy, signal);
    return Math.min(
      isSettled ? superviseRounds.backups : RETRY,
      lastSlot(policy, Date.now()) + policy.every - Date.now(),
      policy.verifyEvery || superviseRounds.backups,
    );
  }

  async #departIfLeft(local: LocalBackups, policy: BackupPolicy, signal: AbortSignal): Promise<void> {
    const former = this.#location;
    this.#location = policy.isOn ? policy.location : undefined;
    if (former === undefined || former === this.#location) return;
    await local.depart(signal).catch((error: unknown) => {
      signal.throwIfAborted();
      const text = `pgcm could not note in ${former} that this cluster has left it. A restore from there lacks all later commits`;
      this.#options.log.warn(events.backupError, { error: describeError(error) }, text);
    });
  }

  #startVerification(local: LocalBackups, policy: BackupPolicy, signal: AbortSignal): void {
    const { shared, store } = this.#options;
    const news = newsOf(shared.coordination ?? {});
    const stored = news.verified?.last;
    const shown = `${policy.repository} ${stored?.at}`;
    if (shown === this.#replaced) return;
    this.#replaced = undefined;
    const request = openRequest(news, 'verify', stored?.request);
    if (request === undefined && !(policy.isOn && isVerifyDue(policy, news, Date.now()))) return;
    const label = backupToRepeat(news)?.label;
    const job: Try = {
      kind: 'verify',
      request,
      work: (onProgress, on) => local.verify(policy, label, onProgress, on),
      onResult: async (result) => {
        const last = { ...result, request: request?.id ?? stored?.request ?? '' };
        const lastGood = last.problem === '' ? last : lastPassed(shared.coordination ?? {});
        const tried = label ?? news.state?.backups.at(-1)?.label;
        await store.putVerified({ repository: policy.repository, last, lastGood, tried }, signal);
        this.#replaced = shown;
      },
    };
    this.#jobs.attempt(job, policy, signal);
  }
}
