import type { Coordination, CoordinationStore, ListedMember } from '../../domain/cluster/coordination.js';
import { slotOf } from '../../domain/replication/entitlement.js';
import { PgcmError } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import {
  isRemovedHost,
  UNKNOWN_HOST,
  type FormerStandby,
  type HostRecords,
  type HostStore,
} from '../../domain/cluster/hosts.js';
import type { Log } from '../../domain/log.js';
import type { Server } from '../../domain/server.js';
import { LogOnce } from '../../util/tasks/log-once.js';
import type { Service } from '../../util/tasks/service-group.js';
import { WakeUp } from '../../util/tasks/wake-up.js';
import { periodically } from '../../util/tasks/periodically.js';
import { superviseRounds } from '../../util/tasks/rounds.js';
import { onBeat } from '../../util/time/beat.js';
import type { HostRoleKeeper } from './host-role-keeper.js';

export interface RemovalsOptions {
  readonly self: ListedMember;
  readonly hosts: HostStore;
  readonly coordination: Pick<CoordinationStore, 'read' | 'follow'>;
  readonly server: Pick<Server, 'stop'>;
  /** Whether this host has taken part in the cluster before. */
  readonly wasMember: (signal: AbortSignal) => Promise<boolean>;
  readonly disconnect: (standbys: readonly FormerStandby[], signal: AbortSignal) => Promise<void>;
  /** Only in a cluster from `pgcm init`. */
  readonly roles?: HostRoleKeeper | undefined;
  /** The option agent-state-dir. Used only in messages. */
  readonly stateDirectory: string;
  readonly log: Log;
}

/**
 * Keeps hosts that `pgcm remove` has removed out of the cluster. Such a host does not run PostgreSQL. The other members
 * do not rely on that, because the host may not reach etcd.
 */
export class Removals implements Service {
  readonly name = 'keeping removed hosts out';
  readonly #options: RemovalsOptions;
  readonly #wake = new WakeUp();
  readonly #problems = new LogOnce();
  #records: HostRecords | undefined;
  #coordination: Coordination | undefined;
  #onCoordination: (coordination: Coordination) => void = () => undefined;
  /** False as long as the control loop cannot have begun. */
  #mayRunPostgres = false;
  #isRemoved = false;

  constructor(options: RemovalsOptions) {
    this.#options = options;
  }

  get records(): HostRecords {
    return this.#records ?? { admitted: [], removed: [] };
  }

  /** The members, without removed hosts. Undefined until etcd has answered. */
  get members(): readonly ListedMember[] | undefined {
    return this.#coordination?.members.filter(({ host }) => !isRemovedHost(this.records, host));
  }

  /**
   * Call this before this host puts itself on the member list.
   * @throws PgcmError `refused` if this host has been removed. PostgreSQL is then stopped.
   */
  async requireMember(signal: AbortSignal): Promise<void> {
    if (this.#isRemoved) throw this.#removedError();
    try {
      const records = await this.#options.hosts.read(signal);
      this.#records ??= records;
      if (await this.#findsRemoval(records, signal)) this.#isRemoved = true;
    } finally {
      // A member also starts PostgreSQL if etcd does not answer.
      this.#mayRunPostgres ||= !this.#isRemoved;
    }
    if (!this.#isRemoved) return;
    this.#wake.now();
    throw this.#removedError();
  }

  async #findsRemoval(records: HostRecords, signal: AbortSignal): Promise<boolean> {
    const { self, coordination, wasMember } = this.#options;
    if (isRemovedHost(records, self.host)) return true;
    const { removed } = records;
    if (!removed.some(({ name, identity }) => name === self.name && identity === UNKNOWN_HOST)) return false;
    // Only the name is known. A new host with this name puts itself on the member list before it takes part.
    const { members } = await coordination.read(signal);
    return !members.some(({ host }) => host === self.host) && (await wasMember(signal));
  }

  /** Like `follow` of CoordinationStore, but leaves out removed hosts. */
  follow(onCoordination: (coordination: Coordination) => void, signal: AbortSignal): Promise<void> {
    this.#onCoordination = onCoordination;
    return this.#options.coordination.follow((found) => {
      this.#coordination = found;
      this.#pass();
    }, signal);
  }

  #pass(): void {
    const { members } = this;
    if (this.#coordination === undefined || members === undefined) return;
    const isOut = (name: string): boolean =>
      !members.some((one) => one.name === name) &&
      this.records.removed.some((one) => one.kind === 'database' && one.name === name);
    const reports = this.#coordination.reports.filter(({ name }) => !isOut(name));
    this.#onCoordination({ ...this.#coordination, members, reports });
  }

  /** @throws PgcmError `refused` if this host is removed while it may run PostgreSQL. Then call `stopIfRemoved`. */
  async run(signal: AbortSignal): Promise<void> {
    const onRecords = (records: HostRecords): void => {
      this.#records = records;
      this.#isRemoved ||= isRemovedHost(records, this.#options.self.host);
      this.#pass();
      this.#wake.now();
    };
    const { hosts, roles } = this.#options;
    await Promise.all([
      hosts.follow(onRecords, signal),
      roles?.follow(() => this.#wake.now(), signal),
      this.#enforce(signal),
    ]);
  }

  /** Call this when nothing else acts on PostgreSQL any more. */
  async stopIfRemoved(signal: AbortSignal): Promise<void> {
    // In a clean shutdown, a former primary would archive WAL that the cluster does not have.
    if (this.#isRemoved && !signal.aborted) await this.#options.server.stop('immediate', signal);
  }

  async #enforce(signal: AbortSignal): Promise<void> {
    let hasStopped = false;
    const enforce = async (): Promise<void> => {
      if (!this.#isRemoved) {
        await this.#keepOthersOut(signal).finally(() => this.#keepRoles(signal));
      } else if (!hasStopped) {
        await this.stopIfRemoved(signal);
        hasStopped = true;
      }
    };
    const report = (error: string): void =>
      this.#options.log.warn(events.nativeError, { error }, 'a removed host could not be shut out');
    await periodically({ interval: onBeat(superviseRounds.removals), wake: this.#wake }, signal, () => {
      // End `pgcm supervise`. After its restart, it does not get past `requireMember`.
      if (this.#isRemoved && this.#mayRunPostgres) throw this.#removedError();
      return this.#problems.attempt('enforce', enforce, report, () => signal.aborted);
    });
  }

  get #isPrimary(): boolean {
    const { reports = [] } = this.#coordination ?? {};
    return reports.some(({ name, primaryOf }) => name === this.#options.self.name && primaryOf !== 0);
  }

  async #keepRoles(signal: AbortSignal): Promise<void> {
    if (this.#records !== undefined) await this.#options.roles?.keep(this.#records, this.#isPrimary, signal);
  }

  async #keepOthersOut(signal: AbortSignal): Promise<void> {
    const { hosts, disconnect } = this.#options;
    const { members: listed = [] } = this.#coordination ?? {};
    for (const member of listed) {
      if (isRemovedHost(this.records, member.host)) await hosts.unlist(member, signal);
    }
    if (!this.#isPrimary) return;
    const former = this.records.removed.flatMap(({ kind, name, address }): readonly FormerStandby[] => {
      if (kind !== 'database') return [];
      const successor = this.members?.find((one) => slotOf(one.name) === slotOf(name));
      if (successor === undefined) return [{ name }];
      return address === '' || address === successor.address ? [] : [{ name, address }];
    });
    if (former.length > 0) await disconnect(former, signal);
  }

  #removedError(): PgcmError {
    const { self, stateDirectory } = this.#options;
    return new PgcmError(
      'refused',
      `${self.name} was removed from the cluster with pgcm remove, so pgcm does not run PostgreSQL here. To add this host ` +
        `again, run pgcm leave, and then pgcm join. If you set the cluster up by hand, stop pgcm supervise, empty ` +
        `${stateDirectory}, and start it again`,
    );
  }
}
