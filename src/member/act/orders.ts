import { describeError } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import {
  running,
  taskKinds,
  upgradeTaskKinds,
  type Answer,
  type Order,
  orderFor,
  type OperationOf,
  begun,
} from '../../domain/operations/operation.js';
import { configurationOf, type Configuration, type Configurator } from '../../domain/operations/spec.js';
import type { Server } from '../../domain/server.js';
import { monotonic } from '../../util/time/clock.js';
import { withLinkedSignal } from '../../util/time/deadline.js';
import { LogOnce } from '../../util/tasks/log-once.js';
import { BackgroundJob } from '../../util/tasks/background-job.js';
import type { LayoutWatch } from '../observe/layout-watch.js';
import type { BackgroundTask, TaskResult } from './background-task.js';
import type { View } from '../decide/decide.js';
import type { SharedState } from '../shared.js';
import { superviseRounds } from '../../util/tasks/rounds.js';

export interface OrdersOptions {
  readonly member: string;
  readonly shared: Pick<SharedState, 'coordination'>;
  readonly configurator: Configurator;
  /** The id of the last restart or rebuild, on the local disk. Without it, a restart of pgcm would repeat the order. */
  readonly memory: { read(): Promise<string | undefined>; write(id: string): Promise<void> };
  readonly task: BackgroundTask;
  readonly server: Pick<Server, 'checkpoint'>;
  /** Each operation begins with the order `look`, and must find the present limits of the disks in the report. */
  readonly layout?: Pick<LayoutWatch, 'look'> | undefined;
  readonly onAnswer: () => void;
  readonly log: Log;
}

/** A report must stay small. */
const MAX_WARNINGS = 5;

const PLAIN = { problem: '', pending: [], lowered: [], isOldProgram: false, revision: 0 };

/** The states in which the member has files that the spec can go into. */
const WITH_DATA: readonly View['local'][] = ['stopped', 'starting', 'stopping', 'standby', 'primary'];

/**
 * This member's part in operations. It keeps the files in line with the spec, and carries out the orders that leave
 * PostgreSQL running. The control loop carries out the others.
 */
export class Orders {
  /** See `Configurator.overridden`. */
  overridden: readonly string[] = [];
  readonly #options: OrdersOptions;
  readonly #problems = new LogOnce();
  #answer: Answer | undefined;
  readonly #job = new BackgroundJob();
  readonly #checkpoint = new BackgroundJob();
  #checkpointFor: string | undefined;
  #lastTask: Order['kind'] | undefined;
  #applied = { text: '', at: 0 };
  #obeying: { readonly id: string; readonly withdrawn: AbortController } | undefined;

  constructor(options: OrdersOptions) {
    this.#options = options;
  }

  async recall(): Promise<void> {
    const order = await this.#options.memory.read();
    if (order !== undefined) this.#answer = { ...PLAIN, order };
  }

  /** The answer to the current order, if there is one. */
  get answer(): Answer | undefined {
    return this.#answer?.order === this.#given?.id ? this.#answer : undefined;
  }

  /**
   * The order that this member has yet to carry out. In an operation that it does not understand, it gives no answer:
   * a planner could take one for work that is done.
   */
  get open(): Order | undefined {
    if (this.#ordered?.operation.kind === 'unknown') return undefined;
    return this.answer === undefined ? this.#given : undefined;
  }

  /** Whether a promotion of this member must lower the limits that it has taken over from the primary. */
  get lowersLimits(): boolean {
    const { shared, member } = this.#options;
    const operation = running(shared.coordination?.operations);
    return operation?.kind === 'restart' && operation.lowers && operation.to === member;
  }

  get isHalted(): boolean {
    // A swap that was cancelled still has to end before PostgreSQL starts.
    return this.#given?.kind === 'halt' || this.#given?.kind === 'swap' || this.#isSwapping;
  }

  /** Whether the current operation wants this member's data from a backup. */
  get wantsBackup(): boolean {
    return this.#rebuild?.usesBackup === true;
  }

  /** Whether the administrator has given up this member's old data in the current operation. */
  get discardsData(): boolean {
    return this.#rebuild?.discardsData === true;
  }

  get #isSwapping(): boolean {
    return this.#lastTask === 'swap' && this.#options.task.isRunning;
  }

  get #ordered(): ReturnType<typeof orderFor> {
    const { shared, member } = this.#options;
    return orderFor(member, shared.coordination?.operations);
  }

  get #given(): Order | undefined {
    return this.#ordered?.order;
  }

  get #rebuild(): OperationOf<'rebuild'> | undefined {
    const operation = this.#ordered?.operation;
    return operation?.kind === 'rebuild' ? operation : undefined;
  }

  get #change(): OperationOf<'configure'> | undefined {
    return begun(this.#options.shared.coordination?.operations).find((one) => one.kind === 'configure');
  }

  /** Call this when something has changed in etcd. */
  wake(): void {
    if (this.#obeying !== undefined && this.#obeying.id !== this.#given?.id) this.#obeying.withdrawn.abort();
    if (this.#checkpointFor !== this.#given?.id) void this.#checkpoint.end();
    void this.#options.task.keepOnly(this.#given?.id);
    this.#warnIfUnknown();
  }

  #warnIfUnknown(): void {
    const ordered = this.#ordered;
    if (ordered === undefined) return;
    const { operation, order } = ordered;
    if (operation.kind !== 'unknown' && order.kind !== 'unknown') return;
    if (!this.#problems.isNew('unknown', operation.id)) return;
    const { member, log } = this.#options;
    const part = operation.kind === 'unknown' ? operation.unknownPart : 'its order';
    log.warn(
      events.operationError,
      { id: operation.id, operation: operation.summary, error: `this pgcm does not know ${part}` },
      `${member} cannot take part in an operation of a newer pgcm. Upgrade pgcm on ${member}, or run: pgcm cancel ${operation.id}`,
    );
  }

  /** Carries out the open order with `work`, which is aborted if the order is withdrawn. */
  async obey(work: (signal: AbortSignal) => Promise<void>, signal: AbortSignal): Promise<void> {
    const id = this.open?.id;
    if (id === undefined) return;
    const withdrawn = new AbortController();
    this.#obeying = { id, withdrawn };
    try {
      await withLinkedSignal(signal, withdrawn.signal, work);
      await this.#options.memory.write(id);
      this.#answer = { ...PLAIN, order: id };
    } catch (error) {
      if (!withdrawn.signal.aborted) throw error;
    } finally {
      this.#obeying = undefined;
    }
  }

  /** Ends the open order without success. */
  refuse(error: unknown): void {
    const order = this.open?.id;
    if (order !== undefined) this.#answer = { ...PLAIN, order, problem: describeError(error) };
  }

  /** Starts any work that is due. It runs in the background, so that it does not delay a failover. */
  keep(view: View): void {
    if (this.#job.isRunning || view.maintenance || view.record !== 'good') return;
    this.#startTask(view);
    const hasData = WITH_DATA.includes(view.local) && !this.isHalted && view.upgrade === undefined;
    const isDue = hasData && this.#isDue();
    if (!isDue && !this.#isAsked()) return;
    this.#job.start((signal) => this.#run(view, signal));
  }

  /** Like `keep`, but waits. PostgreSQL may fail to start, and then it is never idle. */
  async beforeStart(view: View): Promise<void> {
    this.#applied.text = '';
    this.keep(view);
    await this.#job.done;
  }

  /** Cancels the background work. Call this before any other operation on PostgreSQL. */
  async end(): Promise<void> {
    await Promise.all([this.#job.end(), this.#checkpoint.end()]);
  }

  /** Answers at once for a member that is about to copy its data, and would otherwise be silent for hours. */
  answerWithoutData(): void {
    const order = this.open;
    if (order === undefined || !this.#isAsked()) return;
    this.#answer = { ...PLAIN, order: order.id };
  }

  /** The loop calls `keep` on a halted member only once PostgreSQL has stopped. */
  #startTask({ isHalted, upgrade }: View): void {
    const { task, onAnswer } = this.#options;
    const order = this.open;
    const operation = this.#ordered?.operation;
    if (order === undefined || operation === undefined || (this.isHalted && isHalted !== true)) return;
    const answer = (result: TaskResult): void => {
      this.#answer = { ...PLAIN, order: order.id, ...result };
      onAnswer();
    };
    if (order.kind === 'confirm' && operation.kind === 'restart') {
      this.#startCheckpoint(order.id, () => answer({ problem: '' }));
      return;
    }
    const kind = [...taskKinds, ...upgradeTaskKinds].find((one) => one === order.kind);
    const isConfirmed = order.kind === 'confirm' && upgrade === undefined && !task.isRunning;
    if (order.kind === 'halt' || isConfirmed) answer({ problem: '' });
    // The control loop must have let go of PostgreSQL.
    if (kind === 'convert' && upgrade !== 'converting') return;
    if (kind === undefined || task.isRunning) return;
    this.#lastTask = kind;
    task.start(order.id, kind, operation, answer);
  }

  /** A checkpoint that fails or stands still only makes the restart longer. */
  #startCheckpoint(order: string, onDone: () => void): void {
    const { server, log } = this.#options;
    if (this.#checkpoint.isRunning) return;
    this.#checkpointFor = order;
    this.#checkpoint.start(
      (signal) =>
        server.checkpoint(signal).catch((error: unknown) => {
          const text = 'the checkpoint failed, and the restart goes on without it';
          if (!signal.aborted) log.warn(events.nativeError, { error: describeError(error) }, text);
        }),
      (_, wasAborted) => {
        if (!wasAborted) onDone();
      },
    );
  }

  #isAsked(): boolean {
    const kind = this.open?.kind;
    return kind === 'look' || kind === 'check' || kind === 'reload';
  }

  #isDue(): boolean {
    const wanted = this.#wanted();
    const { text, at } = this.#applied;
    return (
      wanted !== undefined && (JSON.stringify(wanted) !== text || monotonic() - at >= superviseRounds.spec)
    );
  }

  #wanted(): Configuration | undefined {
    const { shared, member } = this.#options;
    const { spec } = shared.coordination ?? {};
    const { proposal, trying = [] } = this.#change ?? {};
    return spec && configurationOf((trying.includes(member) && proposal) || spec, member, spec.revision);
  }

  async #run({ local, upgrade }: View, signal: AbortSignal): Promise<void> {
    const { log, onAnswer } = this.#options;
    // Both are read at the same moment, so that the answer is about the spec that came with the order.
    const order = this.#isAsked() ? this.open : undefined;
    const wanted = this.#wanted();
    let answer: Omit<Answer, 'order'> = PLAIN;
    try {
      if (order?.kind === 'look') await this.#options.layout?.look(signal);
      if (WITH_DATA.includes(local) && upgrade === undefined)
        answer = await this.#carryOut(order, wanted, local, signal);
      this.#problems.settle('spec');
    } catch (thrown) {
      if (signal.aborted) {
        this.#applied.text = '';
        return;
      }
      const error = describeError(thrown);
      answer = { ...PLAIN, problem: error };
      if (order === undefined && this.#problems.isNew('spec', error)) {
        log.warn(events.nativeError, { error }, "pgcm could not put the cluster's settings into effect here");
      }
    }
    if (order === undefined) return;
    this.#answer = { ...answer, order: order.id };
    onAnswer();
  }

  async #carryOut(
    order: Order | undefined,
    wanted: Configuration | undefined,
    local: View['local'],
    signal: AbortSignal,
  ): Promise<Omit<Answer, 'order'>> {
    const { configurator, shared, member } = this.#options;
    const { members = [] } = shared.coordination ?? {};
    const proposal = this.#change?.proposal;
    if (order?.kind === 'check' && proposal !== undefined) {
      const addresses = members.map(({ address }) => address);
      const { pending, warnings } = await configurator.check(
        configurationOf(proposal, member),
        addresses,
        signal,
      );
      return { ...PLAIN, pending, warnings: warnings.slice(0, MAX_WARNINGS) };
    }
    if (wanted !== undefined) {
      this.#applied = { text: JSON.stringify(wanted), at: monotonic() };
      await configurator.apply(wanted, signal);
      this.overridden = await configurator.overridden(wanted);
    }
    if (order === undefined) return PLAIN;
    const revision = await configurator.revision();
    if (local !== 'standby' && local !== 'primary') return { ...PLAIN, revision };
    if (order.kind === 'reload') await configurator.reload(signal);
    return { ...PLAIN, ...(await configurator.facts(signal)), revision };
  }
}
