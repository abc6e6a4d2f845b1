import { isDeepStrictEqual } from 'node:util';
import type { Coordination, CoordinationStore } from '../domain/cluster/coordination.js';
import { standbysOf } from '../domain/replication/entitlement-plan.js';
import type { Entitlement, EntitlementReading } from '../domain/replication/entitlement.js';
import { describeError } from '../domain/errors.js';
import { events } from '../domain/events.js';
import type { Log } from '../domain/log.js';
import { oneLine } from '../domain/one-line.js';
import { begun, unfinished, attemptOf, kindName, withSteps } from '../domain/operations/operation.js';
import type {
  Journal,
  Leadership,
  Operation,
  OperationStore,
  OrderKind,
  Standstill,
  SwitchoverJob,
  SwitchoverResult,
} from '../domain/operations/operation.js';
import { keepingPools } from '../domain/operations/spec-pools.js';
import { EMPTY_SPEC, type Spec } from '../domain/operations/spec.js';
import type { Milliseconds } from '../domain/time.js';
import type { Pauser } from '../domain/operations/upgrade.js';
import { monotonic } from '../util/time/clock.js';
import { sleep, withLinkedSignal } from '../util/time/deadline.js';
import { LogOnce } from '../util/tasks/log-once.js';
import type { Service } from '../util/tasks/service-group.js';
import { WakeUp } from '../util/tasks/wake-up.js';
import { plan, planBehind } from './plan.js';
import { awaited, type Next, type World } from './planning.js';
import { StandstillWatch } from './standstill.js';
import type { HostReports } from '../domain/operations/upkeep.js';
import { Advances } from '../util/time/advances.js';
import { BusyError, jobInWay, jobsIn, operationJob } from '../domain/operations/jobs.js';
import { withResult } from './phases.js';
import type { SwitchoverOverrides } from '../domain/operations/requests.js';

export interface RunnerOptions {
  readonly member: string;
  /** What this member knows from its watches of etcd. */
  readonly shared: {
    readonly coordination: Coordination | undefined;
    readonly trusted: Entitlement | undefined;
    readonly record?: EntitlementReading | undefined;
  };
  readonly coordination: Pick<CoordinationStore, 'read'>;
  readonly store: Pick<OperationStore, 'lead'>;
  readonly journal: Pick<Journal, 'add' | 'addVersion'>;
  readonly hosts?: HostReports;
  /** Runs a switchover to its end. */
  readonly switchover: (job: SwitchoverJob, options: SwitchoverOverrides) => Promise<SwitchoverResult>;
  readonly pauser: () => Promise<Pauser>;
  /** Whether the option sync-mode of this host is strict. */
  readonly strict: boolean;
  readonly log: Log;
}

/** Changes in etcd wake the runner. This interval only serves its time limits. */
const INTERVAL: Milliseconds = 1_000;

/** The wall clock can jump, so the runner does not sleep until a scheduled operation is due. */
const SCHEDULE_INTERVAL: Milliseconds = 10_000;

const LONGEST_STEP = 1_000;

/** Carries out operations. Every member runs this service, but only the one with the lease acts. */
export class OperationRunner implements Service {
  readonly name = 'running operations';
  readonly #options: RunnerOptions;
  readonly #wake = new WakeUp();
  readonly #problems = new LogOnce();
  readonly #advances = new Advances();
  readonly #standstill = new StandstillWatch();
  #pauser: Pauser | undefined;
  /** The step that the operation has reached, and when this member first saw it. */
  #reached = { step: '', since: 0 };

  constructor(options: RunnerOptions) {
    this.#options = options;
  }

  /** Call this when something has changed in etcd. */
  wake(): void {
    if (unfinished(this.#options.shared.coordination?.operations).length > 0) this.#wake.now();
  }

  async run(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const known = this.#options.shared.coordination;
      if (dueIn(known) !== undefined && known?.runner === undefined && known?.moves.length === 0) {
        await this.#lead(signal).catch(async (error: unknown) => {
          this.#warn('pgcm could not continue an operation, and tries again', error, signal);
          await sleep(INTERVAL, signal);
        });
      }
      await this.#wake.wait(this.#idleTime(), signal);
    }
  }

  #idleTime(): Milliseconds | undefined {
    const [first] = unfinished(this.#options.shared.coordination?.operations);
    if (first === undefined) return undefined;
    const left = Date.parse(first.at ?? first.requestedAt) - Date.now();
    return left > 0 ? Math.min(left, SCHEDULE_INTERVAL) : INTERVAL;
  }

  async #lead(signal: AbortSignal): Promise<void> {
    const { store, member } = this.#options;
    const leadership = await store.lead(member, signal);
    if (leadership === undefined) return;
    try {
      await withLinkedSignal(signal, leadership.lost, async (on) => {
        while (!on.aborted && (await this.#iterate(leadership, on)));
      });
      this.#problems.settle('operation');
    } finally {
      // If this fails, the lease expires.
      await leadership.release(new AbortController().signal).catch(() => undefined);
    }
  }

  /** @returns false if no operation is due */
  async #iterate(leadership: Leadership, signal: AbortSignal): Promise<boolean> {
    const { shared, coordination, log } = this.#options;
    // Clients wait during a move, and every request to etcd costs them time.
    if ((shared.coordination?.moves.length ?? 0) > 0)
      return (await this.#wake.wait(INTERVAL, signal)) !== 'aborted';
    this.#wake.clear();
    const known = await coordination.read(signal);
    const operation = dueIn(known);
    if (operation === undefined) return false;
    const expected = shared.record?.revision ?? 0n;
    const hosts =
      operation.kind === 'restart' && operation.includesServices
        ? await this.#options.hosts?.list(signal)
        : undefined;
    const passed = begun(known.operations).find(({ id }) => id !== operation.id);
    const world = { ...this.#world(operation, known), hosts, passed, rival: rivalOf(operation, known) };
    const take = async (next: Next, stuck?: Standstill): Promise<void> => {
      const lines = (next.lines ?? []).map((line) => oneLine(line).slice(0, LONGEST_STEP));
      const told = withSteps(operation, lines, true);
      const marked = isDeepStrictEqual(stuck, told.stuck) ? told : { ...told, stuck };
      const after = await this.#carryOut(marked, next, signal);
      const spec = 'spec' in next ? keepingPools(next.spec, known.spec) : undefined;
      if (after !== operation) {
        await this.#record(after, spec?.revision === (known.spec?.revision ?? 0) ? undefined : spec, signal);
        const record = next.record && { next: next.record, expected };
        const isStored = await leadership.write(operation, after, spec, signal, record);
        if (isStored && next.kind === 'step' && next.text !== '')
          log.info(events.operationStep, { id: operation.id, operation: operation.summary }, next.text);
      }
      if (next.kind === 'wait') await this.#wake.wait(INTERVAL, signal);
    };
    try {
      const next = plan(world);
      const stuck =
        next.kind === 'wait'
          ? this.#standstill.see(world, next.members ?? awaited(world), known.imported?.trouble ?? '')
          : undefined;
      await take(next, stuck);
    } catch (error) {
      if (!(error instanceof BusyError)) throw error;
      await take(planBehind(operation, error.job));
    }
    return true;
  }

  #world(operation: Operation, known: Coordination): World {
    const { shared, strict } = this.#options;
    const { trusted: record } = shared;
    const { spec = EMPTY_SPEC, members, reports, maintenance } = known;
    const step = `${operation.id} ${operation.steps.length}`;
    if (step !== this.#reached.step) this.#reached = { step, since: monotonic() };
    const works = reports.some(
      ({ name, primaryOf }) => name === record?.primary && primaryOf === record.timeline,
    );
    return {
      pause: this.#pauser?.stateOf(operation.id, false) ?? { kind: 'none' },
      trial: this.#pauser?.stateOf(operation.id, true) ?? { kind: 'none' },
      operation,
      spec,
      record,
      reports,
      maintenance,
      sortOrder: known.sortOrder,
      members: members.map(({ name }) => name),
      primary: works ? (record?.primary ?? '') : '',
      lastPrimary: record?.primary ?? '',
      timeline: record?.timeline ?? 0,
      highest: record?.highest ?? 0,
      now: new Date().toISOString(),
      entitled: record === undefined ? [] : standbysOf(record, record.primary),
      isStrict: spec.syncMode === undefined ? strict : spec.syncMode === 'strict',
      waited: monotonic() - this.#reached.since,
      sinceProgress: this.#advances.see(reports),
      late: operation.at === undefined ? 0 : Date.now() - Date.parse(operation.at),
    };
  }

  /** @returns the operation after this step */
  async #carryOut(operation: Operation, next: Next, signal: AbortSignal): Promise<Operation> {
    const { log, switchover } = this.#options;
    const fields = { id: operation.id, operation: operation.summary };
    const { steps, privateSteps, stuck } = operation;
    switch (next.kind) {
      case 'wait':
        return next.what === operation.waitsFor
          ? operation
          : { ...operation, waitsFor: next.what, wait: next.problem };
      case 'step':
        return withSteps(
          { ...next.operation, stuck, steps, privateSteps, waitsFor: '' },
          [next.text],
          next.isPrivate === true,
        );
      case 'pause':
        this.#pauser ??= await this.#options.pauser();
        this.#pauser.start(next.pause, next.isTrial, () => this.#wake.now());
        return operation;
      case 'switchover': {
        // A switchover must not stop halfway, so it goes on if this process ends.
        const attempt = attemptOf(operation);
        const { to, by } = next.operation;
        const job = { kind: next.hasMoved ? 'result' : 'move', to, attempt, by } as const;
        const result = await unlessAborted(switchover(job, next.operation.switchoverOptions), signal);
        return withSteps({ ...withResult(next, result), stuck }, [''], false);
      }
      case 'trial':
      case 'rehearsal': {
        const result = await unlessAborted(switchover(next, next.operation.switchoverOptions), signal);
        return { ...withResult(next, result), stuck };
      }
      case 'end': {
        const { result, message, problem } = next;
        log[result === 'done' ? 'info' : 'warn'](events.operationEnd, { ...fields, result }, message);
        return { ...operation, orders: [], waitsFor: '', outcome: { result, message, problem } };
      }
    }
  }

  /** The history comes first, so that a crash leaves no gap in it. Without it, the operation still goes on. */
  async #record(operation: Operation, spec: Spec | undefined, signal: AbortSignal): Promise<void> {
    const { journal } = this.#options;
    const { id, by, summary, requestedAt, outcome, isDryRun } = operation;
    try {
      if (spec !== undefined) {
        const why = outcome?.result === 'undone' ? `undoing: ${summary}` : summary;
        await journal.addVersion({ at: new Date().toISOString(), by, summary: why, spec }, signal);
      }
      if (outcome === undefined || isDryRun) return;
      const at = operation.at ?? requestedAt;
      const elapsed = Math.max(0, Date.now() - Date.parse(at));
      await journal.add(
        {
          id,
          kind: kindName(operation),
          by,
          text: summary,
          outcome,
          elapsed,
          at: elapsed > 0 ? at : requestedAt,
        },
        signal,
      );
    } catch (error) {
      this.#warn('pgcm could not add an operation to the history', error, signal);
    }
  }

  #warn(text: string, thrown: unknown, signal: AbortSignal): void {
    const error = describeError(thrown);
    if (!signal.aborted && this.#problems.isNew('operation', error)) {
      this.#options.log.warn(events.operationError, { error }, text);
    }
  }
}

/** The operation to work on. One that is cancelled ends at once, even while another runs. */
function dueIn(known: Coordination | undefined): Operation | undefined {
  const open = unfinished(known?.operations);
  const due = open.filter(isDue);
  // A new setting may be the cure for the host that an earlier operation waits for.
  const free = due.find((one) => mayBegin(one, known));
  const current = begun(open).at(-1);
  const ending = open.find(
    (one) => one.isCancelled || (one === current && rivalOf(one, known) !== undefined),
  );
  return ending ?? free ?? current ?? due[0];
}

const mayBegin = (operation: Operation, known: Coordination | undefined): boolean =>
  operation.phase === '' && jobInWay(operationJob(operation), jobsIn(known ?? {})) === undefined;

/**
 * No change of settings can run beside these orders, because they occupy all members or check the settings. They are
 * easy to repeat, so an operation that is stuck in one of them ends instead.
 */
const REPEATABLE: readonly OrderKind[] = ['survey', 'rehearse', 'stage', 'vouch', 'forget', 'discard'];

/** Finds a waiting operation for which this one must end, because this one is a dry run or is stuck. */
function rivalOf(operation: Operation, known: Coordination | undefined): Operation | undefined {
  const real = unfinished(known?.operations).filter((one) => one.phase === '' && !one.isDryRun && isDue(one));
  if (operation.isDryRun) return real[0];
  const makesWay = operation.orders.some(({ kind }) => REPEATABLE.some((one) => one === kind));
  return makesWay ? real.find((one) => mayBegin(one, known)) : undefined;
}

const isDue = ({ at }: Operation): boolean => at === undefined || Date.parse(at) <= Date.now();

function unlessAborted<T>(work: Promise<T>, signal: AbortSignal): Promise<T> {
  return new Promise((resolve, reject) => {
    const onAbort = (): void => reject(signal.reason as Error);
    signal.addEventListener('abort', onAbort, { once: true });
    work.then(resolve, reject).finally(() => signal.removeEventListener('abort', onAbort));
  });
}
