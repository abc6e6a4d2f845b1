import type { Socket } from 'node:net';
import { describeError, PgcmError } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { runWithDeadline, sleep, withLinkedSignal } from '../../util/time/deadline.js';
import { Latest } from '../../util/tasks/latest.js';
import { LogOnce } from '../../util/tasks/log-once.js';
import { periodically } from '../../util/tasks/periodically.js';
import type { Decision, DecisionName, View } from '../../member/decide/decide.js';
import type { DirectedParts, Director } from '../../member/director.js';
import type { LocalView } from '../../member/observe/local-view.js';
import { longestWal } from '../../member/observe/wal/own-end.js';
import { becomePrimary } from '../../member/act/promotion.js';
import { answerOf, OCF, type Report } from './answers.js';
import { decideUnderPacemaker, isDown, repairsOf } from './decisions.js';
import { serveAgent, type AgentAnswer, type AgentOrder } from './agent-socket.js';
import { primaryScore, rate, type Scores } from './scores.js';

/** After PostgreSQL starts, a standby may need this long to replay the WAL that it already has. */
const REPLAY_TIMEOUT: Milliseconds = 3_000;
const REPLAY_CHECK_INTERVAL: Milliseconds = 20;

/** How long a promote action waits for the members to compare their WAL. No other member is promoted meanwhile. */
const DOUBT_TIMEOUT: Milliseconds = 10_000;

/**
 * How long a start action waits for PostgreSQL. The wait is limited, because Pacemaker promotes no member while a start
 * action is running.
 */
const STARTS_WITHIN: Milliseconds = 20_000;

/** After a failed promotion, Pacemaker gets this long to promote another member. */
const PROMOTION_BACKOFF: Milliseconds = 5_000;

/** When a standby stops streaming, pgcm waits this long before it tells Pacemaker. */
const STREAM_GRACE_PERIOD: Milliseconds = 10_000;

/** How often pgcm tries to create the first entitlement record (the list of members that may be promoted). */
const RECORD_RETRY_INTERVAL: Milliseconds = 1_000;

const BACKLOG: DecisionName = 'backlog';

export interface AgentOrdersOptions {
  readonly member: string;
  readonly scores: Pick<Scores, 'resource' | 'follow' | 'set' | 'forget'>;
  /** Accepts connections from the resource agent until the signal is aborted. */
  readonly listen: (onConnection: (socket: Socket) => void, signal: AbortSignal) => Promise<void>;
  /** Describes a conflict between the resource parameters and pgcm's configuration, if there is one. */
  readonly parameterConflicts: (parameters: AgentOrder['parameters']) => string | undefined;
  /** Creates the entitlement record of a new cluster. See `createFirstRecord`. */
  readonly createRecord: (instances: number, signal: AbortSignal) => Promise<string | undefined>;
  readonly log: Log;
}

/**
 * Carries out the orders of Pacemaker (start, stop, promote, demote, monitor), which the resource agent passes on.
 * Pacemaker decides when PostgreSQL runs on this node, and which member is promoted. Between two orders, pgcm's control
 * loop (member/act/control-loop.ts) manages PostgreSQL. For example, it rewinds an old primary.
 */
export class AgentOrders implements Director {
  readonly #options: AgentOrdersOptions;
  /**
   * Whether the control loop may start PostgreSQL. A start or demote order sets this flag. The flag is cleared once
   * PostgreSQL is up and needs no repair. So after a later crash, the control loop does not restart PostgreSQL until
   * Pacemaker orders it.
   */
  #mayStart = false;
  /** Whether the control loop's last check showed that this member may be promoted. */
  #isPromotable = false;
  /** See `ScoreSituation`. */
  #hasBacklog = false;
  /** The same, when this member was last rated. */
  #hadBacklog = false;
  /** Whether that rating has withdrawn the score. */
  #isWithdrawn = false;
  /** True if PostgreSQL is down and the control loop cannot start it. */
  #isBlocked = false;
  /** Whether the control loop's last failure was a timeout. The loop tries again, and may well succeed. */
  #isSlow = false;
  /**
   * The last known state of PostgreSQL. The value is undefined at first, and is reset whenever an order has acted on
   * PostgreSQL. The control loop's next check sets it again.
   */
  readonly #lastReport = new Latest<Report | undefined>(undefined);
  readonly #queue: (() => Promise<void>)[] = [];
  #interrupt = new AbortController();
  #parts: DirectedParts | undefined;
  #refusedUntil: Milliseconds = 0;
  /** The last time at which the method `#rate` saw that this standby was streaming. */
  #streamedAt: Milliseconds = -STREAM_GRACE_PERIOD;
  #instances: number | undefined;
  /** The parameters of the Pacemaker resource. After pgcm starts, they are undefined until the agent sends them. */
  #parameters: AgentOrder['parameters'] | undefined;

  constructor(options: AgentOrdersOptions) {
    this.#options = options;
  }

  get repairs(): Director['repairs'] {
    return repairsOf(this.#parameters ?? {});
  }

  decide(view: View): Decision {
    const { stream, hasOwnChanges = false } = this.#parts?.observer ?? {};
    const { difference = '', needsCopy = false } = stream ?? {};
    const decision = decideUnderPacemaker({
      view,
      parameters: this.#parameters,
      resource: this.#options.scores.resource,
      difference,
      needsCopy,
      hasOwnChanges,
    });
    this.#isPromotable = view.isPromotable;
    // After a demotion, this member may be the target of a switchover, and must keep its score.
    this.#hasBacklog = decision.name === BACKLOG && (this.#hasBacklog || this.#hasPrimaryCrashed);
    const mustStart = isDown(view.local);
    if (decision.action === 'repair' || decision.action === 'restart') this.#mayStart = true;
    else if (view.local === 'standby' || view.local === 'primary') this.#mayStart = false;
    this.#isBlocked = mustStart && this.#mayStart && decision.action === 'wait';
    if (!mustStart || this.#mayStart) return decision;
    return { ...decision, action: 'wait', why: 'PostgreSQL is down, and Pacemaker decides when it starts' };
  }

  onReport(local: LocalView, doing: string, problem: string | undefined, isTimeout = false): void {
    this.#isSlow = isTimeout;
    const last = this.#lastReport.value;
    const hasWaited = last?.isInDoubt === true && local.isInDoubt !== true;
    const hasNewDoubt = local.isInDoubt === true && last?.state === local.state && last.isInDoubt !== true;
    this.#lastReport.set({ ...local, problem: problem ?? (this.#isBlocked ? doing : undefined) });
    const hasDied = isDown(local.state) && !this.#mayStart;
    // These change who is promoted. Tell Pacemaker now, instead of waiting for the next monitor action.
    if (hasDied || hasWaited || hasNewDoubt || this.#hasBacklog !== this.#hadBacklog) this.#rate(local);
  }

  /**
   * Sends the state of this member and its promotion score to Pacemaker. Pacemaker promotes the member with the highest
   * score. Each new value makes Pacemaker run its scheduler, and that run can delay a promotion. So pgcm usually waits
   * for the next monitor action, instead of sending every change at once.
   */
  #rate(local: LocalView): void {
    const { member, scores } = this.#options;
    const { shared } = this.#parts ?? {};
    if (local.streams) this.#streamedAt = monotonic();
    // Ignore short interruptions of streaming: when the primary is replaced, all standbys lose their connection for a
    // moment.
    const streams = local.state === 'standby' && monotonic() - this.#streamedAt < STREAM_GRACE_PERIOD;
    // Send nothing before etcd has answered, because pgcm does not yet know who may be promoted.
    if (shared?.record === undefined || !local.isKnown || monotonic() < this.#refusedUntil) return;
    const rating = rate({
      member,
      record: shared.trusted,
      local: { ...local, streams },
      comesBack: this.#mayStart,
      hasSuccessor: this.#hasSuccessor,
      hasBacklog: this.#hasBacklog,
    });
    this.#hadBacklog = this.#hasBacklog;
    this.#isWithdrawn = rating?.score === '-INFINITY';
    if (rating !== undefined) scores.follow(rating);
  }

  get #hasPrimaryCrashed(): boolean {
    const { shared } = this.#parts ?? {};
    const { problem, state } = shared?.report(shared.trusted?.primary ?? '') ?? {};
    // A postmaster that is killed logs no problem.
    return problem !== undefined || state === 'remains';
  }

  /** Whether this member was the last primary, and a standby is eligible to replace it. */
  get #hasSuccessor(): boolean {
    const { shared } = this.#parts ?? {};
    const { primary, entitled } = shared?.trusted ?? {};
    const others = [...(entitled?.keys() ?? [])].filter((name) => name !== primary);
    return (
      primary === this.#options.member && others.some((name) => shared?.report(name)?.state === 'standby')
    );
  }

  async run(parts: DirectedParts, signal: AbortSignal): Promise<void> {
    this.#parts = parts;
    const onConnection = (socket: Socket): void =>
      serveAgent(socket, (order, on) => this.take(order, on), signal);
    await Promise.all([
      this.#loop(parts, signal),
      this.#options.listen(onConnection, signal),
      this.#createRecord(parts, signal),
    ]);
  }

  async #loop({ loop }: DirectedParts, signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      for (let work = this.#queue.shift(); work !== undefined; work = this.#queue.shift()) await work();
      this.#interrupt = new AbortController();
      await withLinkedSignal(signal, this.#interrupt.signal, (on) => loop.run(on));
    }
  }

  /** Stops the control loop while `work` runs, because only one operation on PostgreSQL may run at a time. */
  #runExclusively(work: () => Promise<void>): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#queue.push(() => {
        // `work` may have changed the state of PostgreSQL. Forget the old state, so that the next monitor action waits
        // until the control loop has checked PostgreSQL again.
        const forget = (): void => {
          this.#isPromotable = false;
          this.#lastReport.set(undefined);
        };
        this.#parts?.observer.proof.expectStop();
        return work().finally(forget).then(resolve, reject);
      });
      this.#interrupt.abort();
    });
  }

  async #createRecord({ shared }: DirectedParts, signal: AbortSignal): Promise<void> {
    const { createRecord, log } = this.#options;
    const problems = new LogOnce();
    await periodically({ interval: RECORD_RETRY_INTERVAL }, signal, async () => {
      if (shared.seen !== undefined || shared.record?.kind !== 'missing') return;
      if (this.#lastReport.value?.state !== 'standby' || this.#instances === undefined) return;
      const error = await createRecord(this.#instances, signal).catch(describeError);
      if (error === undefined || !problems.isNew('record', error)) return;
      const text = 'there is no record yet of who may be promoted, so no member is promoted';
      log.warn(events.nativeError, { error }, text);
    });
  }

  /** Carries out an order. Never throws. */
  async take(order: AgentOrder, signal: AbortSignal): Promise<AgentAnswer> {
    const { member, scores, parameterConflicts } = this.#options;
    const { action, node, parameters } = order;
    if (action !== 'validate-all') {
      scores.resource = order.resource;
      this.#parameters = parameters;
      this.#instances = order.instances;
    }
    try {
      // Allow monitor, stop and demote even if Pacemaker and pgcm use different names for this node. Refusing them
      // would get the node fenced: Pacemaker reacts to a failed monitor or demote with a stop, and to a failed stop
      // with fencing.
      if (node !== member && !['monitor', 'stop', 'demote'].includes(action)) {
        const text = `Pacemaker calls this node ${node}, and pgcm calls it ${member}: set member-name = "${node}"`;
        throw new PgcmError('usage', text);
      }
      if (action === 'start' || action === 'validate-all') {
        const why = parameterConflicts(parameters);
        if (why !== undefined) throw new PgcmError('usage', why);
      }
      // When Pacemaker restarts, it loses the promotion scores. After a restart, Pacemaker always runs a one-off
      // monitor action (`isProbe`). So pgcm sends the score again whenever it gets such an action.
      if (order.isProbe) scores.forget();
      return await this.#carryOut(order, signal);
    } catch (error) {
      return { status: OCF.error, text: `${action} on ${member}: ${describeError(error)}` };
    }
  }

  async #carryOut(order: AgentOrder, signal: AbortSignal): Promise<AgentAnswer> {
    switch (order.action) {
      case 'validate-all':
        break;
      case 'start':
        await this.#start(signal);
        break;
      case 'stop':
        await this.#stop(false, order, signal);
        break;
      case 'demote':
        // Stopping is enough: the control loop then restarts PostgreSQL as a standby.
        if (this.#lastReport.value?.state !== 'standby') await this.#stop(true, order, signal);
        break;
      case 'promote':
        await this.#promote(signal);
        break;
      case 'monitor':
        return this.#monitor(order, signal);
      default:
        return { status: OCF.unimplemented };
    }
    return { status: OCF.success };
  }

  async #start(signal: AbortSignal): Promise<void> {
    // If `#mayStart` is already set, do not interrupt the control loop. The loop may be repairing PostgreSQL after a
    // demotion.
    if (!this.#mayStart) {
      await this.#runExclusively(() => {
        this.#mayStart = true;
        return Promise.resolve();
      });
    }
    await this.#untilUp(() => this.#hasSuccessor, signal);
  }

  /**
   * Waits until PostgreSQL accepts connections or has replayed all its WAL, but not longer than STARTS_WITHIN.
   * The wait also ends as soon as `isEnough` returns true.
   */
  async #untilUp(isEnough: () => boolean, signal: AbortSignal): Promise<void> {
    const end = monotonic() + STARTS_WITHIN;
    for (;;) {
      const { state, recovery, problem } = await this.#awaitReport(signal);
      if (state === 'standby' || state === 'primary' || recovery === 'waits') return;
      // Pacemaker bans a node after one failed start. A disk that is busy after a boot is no reason for that.
      if (problem !== undefined && (!this.#isSlow || monotonic() > end))
        throw new PgcmError('refused', problem);
      if (isEnough() || monotonic() > end) return;
      await this.#lastReport.changed(end - monotonic(), signal);
    }
  }

  /**
   * A doubt can return after the score was sent, for example while another member reads its WAL again. The control loop
   * must run meanwhile, because the others answer its reports.
   */
  async #whileInDoubt(end: Milliseconds, signal: AbortSignal): Promise<void> {
    const { shared } = this.#parts ?? {};
    while (monotonic() < end) {
      const { isInDoubt, recovery, walEnd } = await this.#awaitReport(signal);
      if (isInDoubt !== true && recovery !== 'replays') return;
      // A member with more WAL should be promoted instead.
      if (walEnd !== undefined && shared?.trusted && longestWal(shared, shared.trusted) > walEnd) return;
      await this.#lastReport.changed(end - monotonic(), signal);
    }
  }

  async #awaitReport(signal: AbortSignal): Promise<Report> {
    for (;;) {
      signal.throwIfAborted();
      if (this.#lastReport.value !== undefined) return this.#lastReport.value;
      await this.#lastReport.changed(undefined, signal);
    }
  }

  #stop(mayStart: boolean, { parameters }: AgentOrder, signal: AbortSignal): Promise<void> {
    return this.#runExclusively(async () => {
      const { server, readers } = this.#parts ?? {};
      this.#mayStart = mayStart;
      const limit = 1_000 * Number(parameters['stop_timeout'] ?? 10);
      try {
        await runWithDeadline('stopping PostgreSQL', limit, signal, async (on) => {
          // Pacemaker fences a node whose stop is late, so the readers get only a part of the usual time.
          await readers?.beforeStop(limit / 2, on);
          await server?.stop('fast', on);
        });
      } catch {
        await server?.stop('immediate', signal);
      }
    });
  }

  async #promote(signal: AbortSignal): Promise<void> {
    const { scores, log } = this.#options;
    try {
      const end = monotonic() + DOUBT_TIMEOUT;
      await this.#untilUp(() => false, signal);
      await this.#whileInDoubt(end, signal);
      await this.#runExclusively(async () => {
        if (this.#parts === undefined) return;
        // Clients are waiting. `#isPrimary` checks again whether this member may be promoted, which takes time. Skip
        // that check if the control loop has already found the member promotable.
        if (!this.#isPromotable && (await this.#isPrimary(this.#parts, signal))) return;
        const { promotion, shared } = this.#parts;
        // The order has crossed the withdrawal of the score. Pacemaker would demote a primary without one.
        this.#hasBacklog = false;
        const last = this.#lastReport.value;
        if (this.#isWithdrawn && last !== undefined) this.#rate({ ...last, isInDoubt: false });
        // The move counts as planned if the old primary has reported that it stepped down. If the old primary's host is
        // dead, there is no report, and the move counts as unplanned.
        const old = shared.report(shared.trusted?.primary ?? '');
        const isPlanned = old !== undefined && old.state !== 'primary';
        const isStarting = last?.state === 'starting';
        const promoted = await becomePrimary(
          promotion,
          isPlanned ? 'planned' : undefined,
          signal,
          isStarting,
        );
        log.info(
          events.nativePromoted,
          { ...promoted },
          `this member is the primary of timeline ${promoted.timeline}`,
        );
        // Sending the score takes time, but does not delay clients. The proxies find the new primary through its
        // address in etcd, and that address is already there.
        await scores.set(primaryScore(promoted.timeline));
      });
    } catch (error) {
      // The promotion has failed. Keep this member's score at -INFINITY for a while, so that Pacemaker does not try to
      // promote the same member again.
      this.#refusedUntil = monotonic() + PROMOTION_BACKOFF;
      // Resend the score even if pgcm has sent the same value before: somebody may have changed it in Pacemaker.
      scores.forget();
      await scores.set('-INFINITY');
      throw error;
    }
  }

  /**
   * @returns true if this member is already the primary, and false if it may be promoted now
   * @throws PgcmError with the code `refused` if this member must not be promoted
   */
  async #isPrimary({ observer, shared }: DirectedParts, signal: AbortSignal): Promise<boolean> {
    const end = monotonic() + REPLAY_TIMEOUT;
    for (;;) {
      const { view } = await observer.look(signal);
      if (view.isConfirmed) return true;
      if (view.isPromotable) return false;
      const entitled = [...(shared.trusted?.entitled.keys() ?? [])];
      const isUp = view.local === 'standby' || view.mayLackWal === true;
      if (monotonic() > end || !isUp || !entitled.includes(this.#options.member)) {
        const only = entitled.includes(this.#options.member)
          ? 'the local PostgreSQL may have lost some of its WAL, or pgcm has not started it as a standby'
          : `the record in etcd allows only the promotion of ${entitled.join(' and ')}`;
        const why = shared.trusted
          ? only
          : (shared.whyUntrusted ?? 'etcd has no record of who may be promoted');
        throw new PgcmError('refused', `${why}. State of the local PostgreSQL: ${view.local}`);
      }
      await sleep(REPLAY_CHECK_INTERVAL, signal);
    }
  }

  async #monitor({ parameters }: AgentOrder, signal: AbortSignal): Promise<AgentAnswer> {
    const limit = Number(parameters['probe_timeout'] ?? 5);
    for (;;) {
      const report = await this.#awaitReport(signal);
      this.#rate(report);
      const { unansweredSince } = this.#parts?.observer ?? {};
      if (unansweredSince !== undefined && monotonic() - unansweredSince > 1_000 * limit) {
        return { status: OCF.error, text: `PostgreSQL has not answered for ${limit} s` };
      }
      const { waitingSince, fault } = this.#parts?.logins ?? {};
      if (fault?.kind === 'proven' && report.state === 'primary')
        return { status: OCF.failedPrimary, text: fault.problem.text };
      if (waitingSince !== undefined && monotonic() - waitingSince > 1_000 * limit) {
        return { status: OCF.error, text: `PostgreSQL has not answered a new connection for ${limit} s` };
      }
      // Answer only when the state is known. After pgcm restarts, the state is unknown until its first look. An
      // earlier answer would say "standby", even if PostgreSQL is a slow primary. Pacemaker would then restart
      // PostgreSQL.
      if (report.isKnown) {
        return answerOf(report, this.#options.member, this.#mayStart, this.#parts?.shared.trusted);
      }
      await this.#lastReport.changed(undefined, signal);
    }
  }
}
