import { BackupKeeper, type KeeperOptions } from '../operations/backup/keeper.js';
import { Presence, type PresenceOptions } from '../operations/backup/presence.js';
import type { Job } from '../domain/backup/backup.js';
import type { ArchiveKeeping } from '../domain/backup/archive.js';
import type { BuiltInManager } from '../domain/cluster/cluster.js';
import type { CoordinationStore, ListedMember, MemberReport } from '../domain/cluster/coordination.js';
import type { EntitlementStore } from '../domain/replication/entitlement.js';
import { describeError, hasCode } from '../domain/errors.js';
import { events } from '../domain/events.js';
import type { LastKnownStore } from '../domain/replication/last-known.js';
import type { Log } from '../domain/log.js';
import type { ReplicationControl } from '../domain/replication/replication.js';
import type { OldPrimary, Server } from '../domain/server.js';
import type { AdmissionProbes, LocalClients } from '../domain/checks/serving.js';
import { mayBeDistant } from '../domain/operations/spec.js';
import type { Registration } from '../domain/stores.js';
import type { Milliseconds } from '../domain/time.js';
import type { LocalRoles, LoginProbes } from '../domain/replication/local-role.js';
import { BackgroundTask } from './act/background-task.js';
import { Chronicle } from './duties/chronicle.js';
import { Orders, type OrdersOptions } from './act/orders.js';
import { OperationRunner, type RunnerOptions } from '../operations/runner.js';
import { formatDuration } from '../util/text/durations.js';
import { untilAborted } from '../util/time/deadline.js';
import { Latest } from '../util/tasks/latest.js';
import { LogOnce } from '../util/tasks/log-once.js';
import { probeHost } from '../util/net/probe-host.js';
import { retryForever } from '../util/time/retry.js';
import { runServices, type Service } from '../util/tasks/service-group.js';
import { archiveStanding } from './duties/archive-standing.js';
import { AdmissionCheck } from './observe/admission-check.js';
import { ControlLoop } from './act/control-loop.js';
import { lacksStandby } from './observe/cut-off.js';
import type { Director } from './director.js';
import { DiskCheck } from './observe/disk-check.js';
import { EtcdLeader, type EtcdLeaderOptions } from './duties/etcd-leader.js';
import { Handover } from './act/handover.js';
import { HostWatch } from './observe/host-watch.js';
import { LastKnownKeeper } from './duties/last-known-keeper.js';
import { LayoutWatch, type Disks } from './observe/layout-watch.js';
import { LoginCheck } from './observe/login-check.js';
import { Observer } from './observe/observer.js';
import { Peers, type PeersOptions } from './observe/peers.js';
import { ReaderDrain, type ReaderDrainOptions } from './act/reader-drain.js';
import type { Removals } from './duties/removals.js';
import { Reporter } from './duties/reporter.js';
import { SecondOpinion } from './observe/second-opinion.js';
import type { PromotionOptions } from './act/promotion.js';
import { ServingCheck } from './observe/serving-check.js';
import { SettingsKeeper } from './duties/settings-keeper.js';
import { SharedState, type SharedStateOptions } from './shared.js';
import { SilentHosts } from './observe/silent-hosts.js';
import { Upgrading, type UpgradingOptions } from './act/upgrading.js';
import { SortOrderWatch, type SortOrderWatchOptions } from './observe/sort-order-watch.js';
import { isOutdone, type MemberTrials } from '../domain/checks/rehearsal.js';
import { Rehearsal } from './observe/rehearsal.js';

export interface MemberOptions {
  /** This member, as it appears in the member list in etcd. */
  readonly self: ListedMember;
  readonly server: Server & { readonly archive: ArchiveKeeping; readonly oldPrimary: OldPrimary };
  /** @param onEnd called when pgcm loses its connection to the local PostgreSQL because of a shutdown or crash */
  readonly local: (onEnd: () => void) => LocalRoles;
  readonly disks: Disks;
  readonly sorting: Pick<SortOrderWatchOptions, 'collations' | 'store'>;
  readonly probes: LoginProbes;
  readonly trials: MemberTrials;
  readonly admission: AdmissionProbes;
  readonly clients: LocalClients;
  readonly lastKnown: LastKnownStore;
  readonly replication: ReplicationControl;
  readonly record: EntitlementStore;
  readonly coordination: CoordinationStore;
  readonly removals: Removals;
  readonly registration: Registration<MemberReport>;
  readonly memory: SharedStateOptions['memory'];
  readonly heardAt: SharedStateOptions['heardAt'];
  readonly chooseEtcdMember: EtcdLeaderOptions['chooseEtcdMember'];
  readonly moveLeader: EtcdLeaderOptions['moveLeader'];
  /** Returns the URLs of unresponsive etcd members. This call works even if etcd has no quorum. */
  readonly silentEtcdMembers: (signal: AbortSignal) => Promise<readonly string[]>;
  readonly ask: PeersOptions['ask'];
  /** The value of postgres-data-dir. Used only in messages. */
  readonly dataDirectory: string;
  readonly silence: Milliseconds;
  readonly hang: Milliseconds;
  readonly isolation: Milliseconds;
  readonly strict: boolean;
  readonly readers: Pick<ReaderDrainOptions, 'count' | 'timeout'>;
  /** Called in each iteration of the control loop, which starts, stops and promotes PostgreSQL. */
  readonly onTurn: () => void;
  readonly operations: Pick<RunnerOptions, 'store' | 'journal' | 'hosts' | 'switchover' | 'pauser'> &
    Pick<OrdersOptions, 'configurator' | 'memory'>;
  readonly backups: Pick<KeeperOptions, 'store' | 'local'>;
  readonly presence: Pick<PresenceOptions, 'wasOn' | 'parts'>;
  readonly upgrades: Pick<UpgradingOptions, 'local' | 'mark'>;
  /** Resolves when this member may act: the cluster may have been recovered without it while it was down. */
  readonly clearance?: ((signal: AbortSignal) => Promise<void>) | undefined;
  /** Present only if an external cluster manager decides when PostgreSQL runs and which member is promoted. */
  readonly director?: Director | undefined;
  readonly log: Log;
}

const RETRY = { min: 500, max: 5_000 } satisfies Record<string, Milliseconds>;

/** How often the watchdog hears from a member that still waits for etcd. */
const WAIT_INTERVAL: Milliseconds = 1_000;

/** Wires up and runs the parts that manage one member's PostgreSQL. */
export class Member {
  readonly builtIn: BuiltInManager;
  readonly #options: MemberOptions;
  readonly shared: SharedState;
  readonly changed = new Latest(0);
  readonly observer: Observer;
  readonly handover: Handover;
  readonly #lastKnown: LastKnownKeeper;
  readonly #orders: Orders | undefined;
  readonly #upgrading: Upgrading;
  readonly #sorting: SortOrderWatch | undefined;
  #onPromotion: () => void = () => undefined;
  #onRecord: Parameters<BuiltInManager['onRecord']>[0] = () => undefined;
  /** True if this host was already a member of the cluster, but could not reach etcd at startup. */
  #startsWithoutEtcd = false;
  #isListed = false;

  constructor(options: MemberOptions) {
    const { self, server, replication, record, director, log } = options;
    const member = self.name;
    this.#options = options;
    const onChange = (): void => {
      this.changed.set(this.changed.value + 1);
      // A standby may have asked through etcd whether this member is alive. To reply, publish this member's status
      // report in etcd (see second-opinion.ts).
      reporter.publish();
      loop.wake();
      readers.wake();
      orders?.wake();
      runner?.wake();
      keeper?.wake();
      admission?.wake();
      serving?.wake();
      this.#lastKnown.wake();
    };
    this.shared = new SharedState({
      ...{ member, record, coordination: options.removals, onChange },
      memory: options.memory,
      heardAt: options.heardAt,
    });
    const shared = this.shared;
    this.#lastKnown = new LastKnownKeeper({ member, shared, store: options.lastKnown, log });
    const { operations, coordination, strict } = options;
    const isOwn = director === undefined;
    const onJob = (job: Job | undefined): void => reporter.showJob(job);
    const { local: backups, store: backupStore } = options.backups;
    const upgrading = (this.#upgrading = new Upgrading({
      ...options.upgrades,
      member,
      shared,
      coordination,
      record,
    }));
    const task = new BackgroundTask({ backups, upgrading, onJob });
    const keeper = isOwn
      ? new BackupKeeper({
          member,
          shared,
          store: backupStore,
          journal: operations.journal,
          local: backups,
          onJob,
          log,
        })
      : undefined;
    const presence = isOwn
      ? new Presence({
          ...{ ...options.presence, self, log },
          known: () => shared.coordination,
          isPrimary: () => shared.trusted?.primary === member && observer.isPrimary,
        })
      : undefined;
    const layout = isOwn
      ? new LayoutWatch(options.disks, (limits) => reporter.showLimits(limits))
      : undefined;
    const sorting = (this.#sorting = isOwn
      ? new SortOrderWatch({ ...options.sorting, member, shared, log, onChange: () => loop.wake() })
      : undefined);
    const orders = isOwn
      ? new Orders({ ...operations, task, layout, member, shared, log, onAnswer: () => loop.wake() })
      : undefined;
    const runner = isOwn
      ? new OperationRunner({ ...operations, member, shared, coordination, strict, log })
      : undefined;
    const chronicle = isOwn ? new Chronicle(operations.journal, log) : undefined;
    this.#orders = orders;
    const local = options.local(onChange);
    const logins: LoginCheck = new LoginCheck({
      ...{ probes: options.probes, hang: options.hang, onChange },
      isPrimary: () => observer.isPrimary,
    });
    const host = new HostWatch(options.silence, onChange, (span) => {
      const text =
        `pgcm on ${member} did not run for ${formatDuration(Math.round(span / 1_000) * 1_000)}, because this host was ` +
        'frozen, suspended or overloaded. Another member may be the primary now. To check, run: pgcm status';
      log.warn(events.nativeFrozen, { ms: Math.round(span) }, text);
    });
    const opinion = new SecondOpinion({
      member,
      reports: () => shared.coordination?.reports ?? [],
      primary: () => shared.trusted?.primary,
      isQuiet: () => host.isQuiet,
    });
    const handover: Handover = (this.handover = new Handover({
      ...{ member, shared, log, postgres: server.oldPrimary, coordination: options.coordination },
      onDue: () => loop.wake(),
    }));
    const readers: ReaderDrain = new ReaderDrain({
      ...{ ...options.readers, member, shared, log },
      onChange: () => {
        reporter.publish();
        loop.wake();
      },
    });
    const admission = isOwn
      ? new AdmissionCheck({ member, shared, probes: options.admission, onChange: () => reporter.publish() })
      : undefined;
    const serving: ServingCheck | undefined = isOwn
      ? new ServingCheck({
          ...{ member, shared, log, probes: options.admission, clients: options.clients, hang: options.hang },
          isPrimary: () => observer.isPrimary,
          answers: (name) => peers.answers(name) && name !== standbyHosts.justLost,
          onChange: () => {
            reporter.publish();
            loop.wake();
          },
        })
      : undefined;
    const settings = new SettingsKeeper({ shared, server, log, onChange });
    const observer: Observer = (this.observer = new Observer({
      ...{ member, shared, server, local, host, opinion, logins },
      ...{ isolation: options.isolation, hang: options.hang, dataDirectory: options.dataDirectory },
      lacksStandby: (signal) => lacksStandby(member, shared, local, signal),
      isHandingOver: () => handover.due !== undefined,
      cannotServe: () => serving?.cannotServe === true,
      order: () => orders?.open?.kind,
      isHalted: () => orders?.isHalted === true,
      upgrade: (system) => upgrading.stateOf(system),
      sorting: () => sorting?.verdict,
      onCompared: onChange,
      fitness: () => settings.fitness,
    }));
    const peers = new Peers({
      member,
      members: () => shared.coordination?.members ?? [],
      isRunning: (name) => shared.report(name) !== undefined,
      mayBeDistant: (name) => mayBeDistant(shared.coordination?.spec, name),
      seen: () => shared.seen,
      ask: options.ask,
    });
    const promotion: PromotionOptions = {
      ...{ member, store: record, server, replication },
      get strict() {
        return shared.syncPolicy.strict ?? strict;
      },
      lowersLimits: () => orders?.lowersLimits === true,
      // Ask the members which entitlement record they saw last. Skip the primary if its host is unreachable, because
      // waiting for its answer would delay the promotion.
      seen: (signal, isHandover) =>
        isHandover
          ? Promise.resolve(peers.lastSeen)
          : peers.allSeen(signal, host.state === 'silent' ? shared.trusted?.primary : undefined),
      latest: () => shared.record,
      onPromoted: () => this.#onPromotion(),
      onWritten: (reading) => {
        this.#onRecord(reading);
        shared.see(reading);
      },
    };
    const loop: ControlLoop = new ControlLoop({
      ...{ member, shared, observer, server, settings, store: record, promotion, handover, readers, log },
      ...{ director, orders, chronicle, backups, upgrading },
      onReport: (found, doing, problem) => reporter.report(found, doing, problem),
      onTurn: options.onTurn,
    });
    const disk = new DiskCheck({
      ...{ local, hang: options.hang, onChange },
      isPrimary: () => (shared.report(member)?.primaryOf ?? 0) !== 0,
      isMoving: () => (shared.coordination?.moves ?? []).length > 0,
    });
    const reporter = new Reporter({
      ...{ member, shared, opinion, readers, orders, registration: options.registration },
      diskHangs: () => disk.hangs || logins.hangs,
      serving: () => ({
        admission: admission?.admission,
        recheck: serving?.recheck,
        unserved: serving?.unserved,
      }),
    });
    const rehearsal = new Rehearsal({
      ...{ member, shared, log, trials: options.trials },
      onChange: (standing) => reporter.showRehearsal(standing),
    });
    const etcdLeader = new EtcdLeader({
      ...{ member, log, chooseEtcdMember: options.chooseEtcdMember, moveLeader: options.moveLeader },
      needed: () => [...(shared.trusted?.entitled.keys() ?? [])].flatMap((name) => shared.member(name) ?? []),
      primary: () => {
        const name = shared.trusted?.primary;
        return name === undefined ? undefined : { name, address: shared.member(name)?.address };
      },
    });
    const running: Service = { name: loop.name, run: (signal) => this.#runPostgres(loop, signal) };
    const services: readonly Service[] = [
      { name: 'taking part in the cluster', run: (signal) => this.#registerAndWatch(signal) },
      { name: 'watching the host of the primary', run: (signal) => host.run(signal) },
      peers,
      options.removals,
      etcdLeader,
      disk,
      logins,
      rehearsal,
      readers,
      this.#lastKnown,
      {
        name: 'carrying out long orders',
        run: (on) => untilAborted(on).then(() => task.keepOnly(undefined)),
      },
      ...[layout, sorting, runner, chronicle, keeper, presence, admission, serving].filter(
        (service) => service !== undefined,
      ),
      {
        name: 'keeping the WAL archive',
        run: (on) => server.archive.run(() => archiveStanding(shared, member), on),
      },
      director === undefined
        ? running
        : {
            name: loop.name,
            run: (signal) =>
              director.run({ loop: running, observer, logins, shared, server, promotion, readers }, signal),
          },
    ];
    const standbyHosts = new SilentHosts(options.silence, (name) => shared.member(name), probeHost);
    this.builtIn = {
      service: { name: 'the native cluster manager', run: (signal) => this.#run(services, signal) },
      handover: director === undefined ? handover : undefined,
      drain: (...given) => readers.drain(...given),
      onRecord: (listener) => (this.#onRecord = listener),
      onPromotion: (listener) => (this.#onPromotion = listener),
      newestRecord: (signal) => peers.newestSeen(signal, standbyHosts.justLost),
      standbyHosts: director === undefined ? standbyHosts : undefined,
      serving,
      observedRole: () => observer.role,
      coordination: () => shared.coordination,
      upgradeFile: isOwn ? async (part) => (await options.upgrades.local()).readPart(part) : undefined,
      syncPolicy: () => shared.syncPolicy,
      longestSilence: () => host.longestSilence,
      couldTakeOver: (name) =>
        shared.report(name)?.state === 'standby' &&
        shared.report(name)?.unfit === undefined &&
        !isOutdone(name, shared.coordination?.reports ?? [], shared.coordination?.spec),
      rehearse: (maxAge, signal) => rehearsal.result(maxAge, signal),
    };
  }

  async #run(services: readonly Service[], signal: AbortSignal): Promise<void> {
    await this.#options.clearance?.(signal);
    if (signal.aborted) return;
    await this.#retryUntilDone(
      async (on) => this.shared.recall(on, await this.#lastKnown.recall(on)),
      signal,
    );
    await this.#retryUntilDone(async () => this.#orders?.recall(), signal);
    await this.#retryUntilDone(() => this.#upgrading.recall(), signal);
    await this.#retryUntilDone(() => this.#options.disks.finish(), signal);
    await this.#sorting?.measure(signal);
    const [failure] = await runServices(services, signal);
    await this.#options.removals.stopIfRemoved(signal);
    if (failure !== undefined) throw failure.error;
  }

  /**
   * Adds this member to the list of members in etcd, and then watches etcd for changes. Adding fails if another host
   * already uses this member's name. This method then retries until an administrator has renamed one of the two.
   */
  async #registerAndWatch(signal: AbortSignal): Promise<void> {
    const { coordination, registration, self } = this.#options;
    const onError = (error: unknown): void => {
      if (!hasCode(error, 'unavailable', 'timed-out') || !this.#belongsToCluster) return;
      this.#startsWithoutEtcd = true;
      this.changed.set(this.changed.value + 1);
    };
    await this.#retryUntilDone((on) => this.#options.removals.requireMember(on), signal, onError);
    await this.#retryUntilDone((on) => coordination.list(self, on), signal, onError);
    this.#isListed = true;
    if (!signal.aborted) await Promise.all([this.shared.run(signal), registration.run(signal)]);
  }

  get #belongsToCluster(): boolean {
    return this.shared.seen !== undefined || this.#options.director !== undefined;
  }

  /** Retries `work` until it succeeds, or until the signal is aborted. Logs each problem once. */
  async #retryUntilDone(
    work: (signal: AbortSignal) => Promise<void>,
    signal: AbortSignal,
    onError: (error: unknown) => void = () => undefined,
  ): Promise<void> {
    const logged = new LogOnce();
    await retryForever(work, RETRY, signal, (thrown) => {
      const error = describeError(thrown);
      if (logged.isNew('work', error)) this.#options.log.error(events.nativeError, { error });
      onError(thrown);
    });
  }

  /**
   * Starts the control loop once the cluster state has been read from etcd. The state shows whether maintenance mode
   * is on. In this mode, the loop must not touch PostgreSQL.
   *
   * A host that already belongs to the cluster starts the loop even if etcd does not answer. This is safe: without
   * etcd, the loop starts PostgreSQL only as a standby.
   */
  async #runPostgres(loop: ControlLoop, signal: AbortSignal): Promise<void> {
    while (!signal.aborted && !this.shared.isComplete && !this.#startsWithoutEtcd) {
      // etcd may fail after it has listed this member, but before it has sent the state.
      if (this.#isListed && this.#belongsToCluster && !this.shared.hearsEtcd) break;
      this.#options.onTurn();
      await this.changed.changed(WAIT_INTERVAL, signal);
    }
    await loop.run(signal);
  }
}
