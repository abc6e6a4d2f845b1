import type { Address } from '../../domain/address.js';
import type { UnloggedTables } from '../../domain/checks/checkup.js';
import type { Finding } from '../../domain/checks/finding.js';
import type { NodeInspection } from '../../domain/checks/inspection.js';
import type { MemberRehearsal } from '../../domain/checks/rehearsal.js';
import type { Mandate } from '../../domain/cluster/mandate.js';
import type {
  NodeHealth,
  NodeService,
  PauseOrder,
  Probe,
  RejoinOrder,
  RejoinOutcome,
  SessionsOrder,
  TargetOrder,
  TargetState,
  Terminated,
  TerminateOrder,
} from '../../domain/cluster/node-api.js';
import type { Located, Topology } from '../../domain/cluster/topology.js';
import { PgcmError } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { BundlePart } from '../../domain/operations/upgrade.js';
import type { SeenRecord } from '../../domain/replication/entitlement.js';
import type { Milliseconds } from '../../domain/time.js';
import type { Handover } from '../act/handover.js';
import type { ReaderDrain } from '../act/reader-drain.js';
import { checkHealth, inspectNode, MAX_VIEW_AGE, type NodeParts } from './inspect.js';
import { UNNAMED } from './janitor.js';
import type { MandateGate } from './mandate-gate.js';
import { findTarget, moveTarget, requireStreamingSync } from './move-target.js';
import { Preference, prepareTarget } from './prepare-target.js';
import type { Rejoin } from './rejoin.js';
import type { ClusterWatch } from '../observe/cluster-watch.js';
import { LogOnce } from '../../util/tasks/log-once.js';
import { SharedQuestions } from '../../util/tasks/shared-questions.js';
import type {
  CachedRelation,
  MappedBuffers,
  Preparation,
  Prepare,
} from '../../domain/cluster/preparation.js';

export interface SuperviseParts extends NodeParts {
  readonly prefer?: (member: string | undefined) => void;
  readonly cluster: Pick<ClusterWatch, 'recent' | 'addressOf' | 'known'>;
  readonly gate: MandateGate;
  readonly promotion: PromotionWatch;
  readonly rejoin: Pick<Rejoin, 'run'>;
  readonly recordSeen: NodeService['recordSeen'];
  readonly upgradeFile?: NodeService['upgradeFile'];
  readonly rehearse?: NodeService['rehearse'];
  readonly mappedBuffers?: (pids: readonly number[]) => MappedBuffers;
  /** Only in a native cluster. */
  readonly handover?: Pick<Handover, 'untilReplayed' | 'wasClean' | 'cutOf'> | undefined;
  /** Only in a native cluster. */
  readonly prepare?: Prepare | undefined;
  /** Only if pgcm runs PostgreSQL. */
  readonly readers?: Pick<ReaderDrain, 'drain'> | undefined;
  /**
   * Called when a switchover is about to move the primary away from this node. There may be several calls for one
   * switchover.
   */
  readonly onPrepared?: (mandate: Mandate) => void;
  /** Called when PostgreSQL on this node is about to be demoted. */
  readonly onDemotion?: () => void;
  readonly log: Log;
}

/** Waits for a promotion of PostgreSQL on this node. */
export interface PromotionWatch {
  expect?(): void;
  /** Waits until PostgreSQL accepts writes. @returns the state of PostgreSQL at that time */
  happened(ms: Milliseconds, signal: AbortSignal): Promise<Probe | 'timed-out' | 'aborted'>;
}

/**
 * The API that `pgcm failover` calls on this node. Before a method changes anything, it checks the failover lock in
 * etcd. `mandate` identifies the switchover that makes the call.
 */
export class SuperviseNode implements NodeService {
  readonly #parts: SuperviseParts;
  readonly #preference: Preference;
  readonly #problems = new LogOnce();
  readonly #questions = new SharedQuestions();

  constructor(parts: SuperviseParts) {
    this.#parts = parts;
    this.#preference = new Preference(parts.prefer);
  }

  /**
   * Returns the health of this node. Also logs each problem, because the caller may be pgsql-cluster-manager (pgcm's
   * predecessor), which does not display the problems.
   */
  async healthCheck(signal: AbortSignal): Promise<NodeHealth> {
    const health = await checkHealth(this.#parts, signal);
    if (health.healthy) this.#problems.settle('health');
    for (const { part, healthy, message } of health.parts) {
      if (healthy || !this.#problems.isNew('health', `${part}: ${message}`)) continue;
      const text = 'this node reported UNHEALTHY in a health check';
      this.#parts.log.warn(events.unhealthy, { part, error: message }, text);
    }
    return health;
  }

  inspect(signal: AbortSignal): Promise<NodeInspection> {
    return inspectNode(this.#parts, this.#questions, signal);
  }

  async unloggedTables(signal: AbortSignal): Promise<UnloggedTables> {
    const { doctor } = this.#parts;
    if (doctor === undefined) throw new PgcmError('refused', 'pgcm has no login for PostgreSQL');
    return await doctor.unloggedTables(signal);
  }

  async forecastMove(member: string, signal: AbortSignal): Promise<readonly Finding[]> {
    return (await this.#parts.manager.forecast?.(member, signal)) ?? [];
  }

  mappedBuffers(pids: readonly number[]): Promise<MappedBuffers> {
    return Promise.resolve(this.#parts.mappedBuffers?.(pids) ?? { bytes: 0, exiting: 0 });
  }

  async rehearse(maxAge: Milliseconds, signal: AbortSignal): Promise<MemberRehearsal> {
    const { rehearse } = this.#parts;
    if (rehearse === undefined) throw new PgcmError('unsupported', 'pgcm does not run this PostgreSQL');
    return await rehearse(maxAge, signal);
  }

  recordSeen(signal: AbortSignal): Promise<SeenRecord | undefined> {
    return this.#parts.recordSeen(signal);
  }

  async upgradeFile(part: BundlePart): Promise<Buffer | undefined> {
    const { upgradeFile } = this.#parts;
    if (upgradeFile === undefined)
      throw new PgcmError('unsupported', 'only a native cluster has major upgrades');
    return await upgradeFile(part);
  }

  async probe(wait: Milliseconds, signal: AbortSignal): Promise<Probe> {
    const { postgres, promotion } = this.#parts;
    const probe = await postgres.probe(signal);
    if (!probe.inRecovery) return probe;
    promotion.expect?.();
    if (wait === 0) return probe;
    const seen = await promotion.happened(wait, signal);
    return typeof seen === 'string' ? probe : seen;
  }

  /**
   * Only the holder of the failover lock may call pause() or migrate(). The rule for resume() and unmigrate() is less
   * strict: if no pgcm switchover holds the lock, any operator may call these two methods.
   */
  async pause(order: PauseOrder, mandate: Mandate | undefined, signal: AbortSignal): Promise<void> {
    await this.#parts.gate.pass(mandate ?? 'unnamed-run', signal);
    await this.#parts.bouncers.pause(order, signal);
  }

  async resume(
    target: Address | undefined,
    timeout: Milliseconds,
    mandate: Mandate | undefined,
    signal: AbortSignal,
  ): Promise<void> {
    await this.#parts.gate.pass(mandate, signal);
    await this.#parts.bouncers.resume(target, timeout, signal);
  }

  async migrate(
    member: string | undefined,
    mandate: Mandate | undefined,
    signal: AbortSignal,
  ): Promise<Located> {
    const { manager, gate, onPrepared, onDemotion, log } = this.#parts;
    // Clients are waiting. To save time, check the lock and choose the target in parallel.
    // If both steps fail, report the failed lock check.
    const checking = gate.open(mandate ?? 'unnamed-run', signal);
    const choosing = this.#target(member, mandate, signal).catch(async (error: unknown) => {
      await checking;
      throw error;
    });
    const [granted, { target, isHere }] = await Promise.all([checking, choosing]);
    log.info(
      events.clientsMigrate,
      { target: target.name, address: target.address, switchover: mandate?.switchover },
      'asking the cluster manager to move the primary',
    );
    await granted.stillGood();
    // Normally checkpoint() has already called `onPrepared`. Call it here too, in case the switchover skipped the
    // checkpoint, or `pgcm supervise` was restarted after the checkpoint.
    if (isHere && mandate !== undefined) onPrepared?.(mandate);
    if (isHere) onDemotion?.();
    await manager.switchover(
      target.name,
      mandate?.switchover ?? UNNAMED,
      signal,
      mandate?.handover,
      mandate?.withoutLogin,
    );
    return target;
  }

  /** Chooses a member that can safely be promoted now. `isHere` is true if the current primary is on this node. */
  async #target(
    member: string | undefined,
    mandate: Mandate | undefined,
    signal: AbortSignal,
  ): Promise<{ readonly target: Located; readonly isHere: boolean }> {
    const { manager, cluster, postgres } = this.#parts;
    const local = await manager.localName(signal);
    const recent = cluster.recent(MAX_VIEW_AGE);
    // `recent` is a cached view of the cluster, and can be more than a second old. Use it only if it shows this node as
    // the primary and has a suitable target. The age of the view does no harm, because the target is verified again
    // before the move. If the view does not qualify, ask the cluster manager for a fresh one: a standby may have become
    // ready since the view was cached.
    const seen = recent && findTarget(recent.topology, member);
    const isEnough = seen && cluster.known(seen.name) !== undefined && isPrimary(local, recent.topology);
    const view = isEnough ? recent : await manager.look(signal);
    const { name } = moveTarget(view.topology, member);
    const address = cluster.addressOf(name, view);
    const isHere = isPrimary(local, view.topology);
    // Normally, the target must be a streaming synchronous standby. If asynchronous targets are allowed, skip this
    // check: `manager.switchover` then waits for the target to catch up.
    if (isHere && view.topology.asyncTargets !== true && mandate?.withoutLogin !== true) {
      requireStreamingSync(name, address, await postgres.senders(signal));
    }
    return { target: { name, address }, isHere };
  }

  async unmigrate(mandate: Mandate | undefined, signal: AbortSignal): Promise<void> {
    const { gate, manager, log } = this.#parts;
    await gate.pass(mandate, signal);
    const removed = await manager.cancelSwitchover(mandate?.switchover, signal);
    log.info(events.clientsUnmigrate, { removed: removed.join(' ') });
  }

  async checkpoint(mandate: Mandate, signal: AbortSignal): Promise<void> {
    await this.#parts.gate.pass(mandate, signal);
    this.#parts.onPrepared?.(mandate);
    await this.#parts.postgres.checkpoint(signal);
  }

  async prepareTarget(order: TargetOrder, mandate: Mandate, signal: AbortSignal): Promise<TargetState> {
    const { gate, readers } = this.#parts;
    await gate.pass(mandate, signal);
    const stillWanted = (on: AbortSignal): Promise<void> => gate.pass(mandate, on);
    const [state] = await Promise.all([
      prepareTarget({ ...this.#parts, preference: this.#preference }, order, stillWanted, signal),
      // Readers return to the target if the switchover ends without a move, or if its command dies.
      readers?.drain(order.member, order.timeout, stillWanted, signal),
    ]);
    return state;
  }

  async prepareMove(
    work: Preparation,
    mandate: Mandate,
    signal: AbortSignal,
  ): Promise<readonly CachedRelation[]> {
    const { gate, prepare } = this.#parts;
    await gate.pass(mandate, signal);
    if (prepare === undefined) throw new PgcmError('unsupported', 'only a native cluster has this call');
    return await prepare(work, signal);
  }

  async terminate(
    { olderThan }: TerminateOrder,
    mandate: Mandate,
    signal: AbortSignal,
  ): Promise<readonly Terminated[]> {
    const { gate, postgres, log } = this.#parts;
    await gate.pass(mandate, signal);
    const ended = await postgres.terminate(olderThan, signal);
    log.warn(events.blockersTerminated, {
      switchover: mandate.switchover,
      backends: ended.map(({ pid, user }) => `${pid} (${user})`).join(' '),
    });
    return ended;
  }

  async endSessions(order: SessionsOrder, mandate: Mandate, signal: AbortSignal): Promise<readonly number[]> {
    const { gate, postgres } = this.#parts;
    await gate.pass(mandate, signal);
    return postgres.endSessions(order, signal);
  }

  async rejoin(order: RejoinOrder, mandate: Mandate, signal: AbortSignal): Promise<RejoinOutcome> {
    const { rejoin, gate, handover } = this.#parts;
    const outcome = await rejoin.run(order, () => gate.pass(mandate, signal), signal);
    const wasClean = handover?.wasClean(mandate.switchover) === true;
    const cut = handover?.cutOf(mandate.switchover);
    if (outcome.kind !== 'streaming') return outcome;
    return { ...outcome, ...(wasClean && { wasClean }), ...(cut && { cut }) };
  }
}

function isPrimary(member: string, { primary }: Topology): boolean {
  return primary.kind === 'one' && primary.name === member;
}
