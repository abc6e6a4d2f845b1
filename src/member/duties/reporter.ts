import { isDeepStrictEqual } from 'node:util';
import type { Job } from '../../domain/backup/backup.js';
import type { MemberReport } from '../../domain/cluster/coordination.js';
import { NEWEST_FORMAT } from '../../domain/formats.js';
import type { Registration } from '../../domain/stores.js';
import type { DiskCheck } from '../observe/disk-check.js';
import { UNKNOWN, type LocalView } from '../observe/local-view.js';
import type { Orders } from '../act/orders.js';
import type { ReaderDrain } from '../act/reader-drain.js';
import type { SecondOpinion } from '../observe/primary/second-opinion.js';
import type { SharedState } from '../shared.js';
import type { HostLimits } from '../observe/layout-watch.js';
import { running } from '../../domain/operations/operation.js';
import type { Problem } from '../../domain/problems/problem.js';

export interface ReporterOptions {
  /** The name of this member. */
  readonly member: string;
  readonly shared: Pick<SharedState, 'trusted' | 'seen' | 'report' | 'coordination'>;
  readonly opinion: Pick<SecondOpinion, 'question' | 'answer' | 'isUnanswered'>;
  /** Why the others should treat this member as lost. Only a primary reports this. */
  readonly loss: () => 'hanging' | 'giving-up' | undefined;
  readonly disk: Pick<DiskCheck, 'published' | 'fault'>;
  readonly serving: () => Pick<MemberReport, 'admission' | 'recheck' | 'unserved' | 'slowStandbys'>;
  readonly readers: Pick<ReaderDrain, 'state' | 'request'>;
  /** Undefined if an external cluster manager decides when PostgreSQL runs. */
  readonly orders?: Pick<Orders, 'answer' | 'overridden'> | undefined;
  readonly registration: Pick<Registration<MemberReport>, 'set'>;
}

/** Writes the status report of this member to etcd. */
export class Reporter {
  readonly #options: ReporterOptions;
  /** The latest state reported by the control loop, which manages the local PostgreSQL. */
  #lastReport: MemberReport | undefined;
  #published: MemberReport | undefined;
  /** How much WAL this member had when it last lost contact with the primary. */
  #position = 0n;
  #missesPrimary = false;
  #job: Job | undefined;
  #limits: HostLimits = {};
  #rehearsal: MemberReport['rehearsal'];

  constructor(options: ReporterOptions) {
    this.#options = options;
  }

  /** Reports what the control loop has found, and what it is doing. */
  report(local: LocalView, doing: string, problem?: Problem): void {
    const { member: name, shared, orders } = this.#options;
    const { state, timeline, position, isKnown, unfit, isOldProgram, exposure, sortsOtherwise } = local;
    this.#notePosition(position);
    this.#lastReport = {
      name,
      streams: local.streams && !this.#lacksRestoredData(local),
      position: this.#position,
      doing,
      ...(local.hasFailed === true && { hasFailed: true }),
      ...(local.isIdle === true && { isIdle: true }),
      state: isKnown ? state : UNKNOWN,
      primaryOf: timeline,
      record: shared.trusted?.timeline ?? shared.seen?.timeline ?? 0,
      asks: 0,
      answers: 0,
      ...(local.walEnd !== undefined && { walEnd: local.walEnd }),
      ...(local.walOffer !== undefined && { walOffer: local.walOffer }),
      ...(local.walOfferFrom !== undefined && { walOfferFrom: local.walOfferFrom }),
      ...(local.keptCommits !== undefined && { keptCommits: local.keptCommits }),
      ...(local.stoppedCopy !== undefined && { stoppedCopy: local.stoppedCopy }),
      ...(local.badPage !== undefined && { badPage: local.badPage }),
      ...(local.progress !== undefined && { progress: local.progress }),
      ...(local.step !== undefined && { step: local.step }),
      ...(local.isPromoting === true && { isPromoting: true }),
      ...(local.suspectsHang === true && { suspectsHang: true }),
      ...(isOldProgram === true && { isOldProgram }),
      ...(exposure !== undefined && { exposure }),
      ...(sortsOtherwise !== undefined && { sortsOtherwise }),
      ...(orders?.overridden[0] !== undefined && { overridden: orders.overridden }),
      // An answer goes out only together with the state that has followed the order.
      ...(orders && { obeys: true, knowsFormat: NEWEST_FORMAT, answer: orders.answer }),
      unfit,
      problem,
    };
    this.publish();
  }

  /** A standby with the data from before a restore can connect to the primary, but only on its old timeline. */
  #lacksRestoredData({ received }: LocalView): boolean {
    const { coordination, trusted } = this.#options.shared;
    if (running(coordination?.operations)?.kind !== 'restore') return false;
    return received !== undefined && trusted !== undefined && received < trusted.timeline;
  }

  showLimits(limits: HostLimits): void {
    this.#limits = limits;
    this.publish();
  }

  showRehearsal(standing: MemberReport['rehearsal']): void {
    this.#rehearsal = standing;
    this.publish();
  }

  showJob(job: Job | undefined): void {
    this.#job = job;
    this.publish();
  }

  /**
   * Publishes the last report again, and updates only the fields with which members talk to each other. A standby uses
   * `asks` to ask whether the primary is alive, and the primary replies in `answers` (see SecondOpinion). For `drain`
   * and `readers`, see ReaderDrain. For `admission` and `recheck`, see ServingCheck.
   *
   * The verdicts on the disks are added here too, because the control loop may be waiting for such a disk.
   */
  publish(): void {
    if (this.#lastReport === undefined) return;
    const { member, shared, opinion, readers, serving, loss, disk, registration } = this.#options;
    const { question, answer } = opinion;
    const isPrimary = shared.trusted?.primary === member;
    const { state, unfit } = this.#lastReport;
    const lost = state === 'primary' ? loss() : undefined;
    const report: MemberReport = {
      ...this.#lastReport,
      ...(lost && { state: lost, primaryOf: 0 }),
      unfit: unfit ?? (state === 'standby' ? disk.fault : undefined),
      disks: disk.published,
      asks: question,
      answers: isPrimary ? answer : 0,
      readers: readers.state,
      drain: readers.request,
      ...serving(),
      ...this.#limits,
      ...(this.#rehearsal && { rehearsal: this.#rehearsal }),
      ...(this.#job && { job: this.#job }),
    };
    // Each change in etcd leads here, and comparing a report costs far less than encoding it.
    if (isDeepStrictEqual(report, this.#published)) return;
    registration.set(report);
    this.#published = report;
  }

  /**
   * Saves this member's WAL position at the moment the primary stops answering. The standbys compare these positions to
   * decide which of them is promoted.
   *
   * Reports contain this saved position instead of the current one, which keeps changing. Every changed report wakes
   * the control loop. With the current position, the loop would then change the report again, and never be idle.
   */
  #notePosition(position: bigint): void {
    const { shared, opinion } = this.#options;
    const record = shared.trusted;
    const isUp = record !== undefined && shared.report(record.primary)?.primaryOf === record.timeline;
    const isMissed = !isUp || opinion.isUnanswered;
    if (isMissed && (!this.#missesPrimary || this.#position === 0n)) this.#position = position;
    this.#missesPrimary = isMissed;
  }
}
