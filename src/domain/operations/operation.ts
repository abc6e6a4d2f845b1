import type { Finding } from '../checks/finding.js';
import { uncoded, type Problem } from '../problems/problem.js';
import type { Entitlement } from '../replication/entitlement.js';
import type { Revision } from '../routing/route.js';
import type { RestartFacts, Spec } from './spec.js';
import type { Milliseconds } from '../time.js';
import type { UpgradeFindings } from './upgrade-state.js';
import {
  NO_PROGRESS,
  type KindProgress,
  type OperationPhase,
  type Result,
  type SwitchoverEnding,
} from './progress.js';
import type { CommonRequest, KindRequests, OperationKind, Request } from './requests.js';
import { PgcmError } from '../errors.js';

/** The orders of `pgcm backup setup` and `pgcm restore`. They run in the background. `swap` includes `halt`. */
export const taskKinds = ['write-probe', 'read-probes', 'end-probe', 'prepare', 'swap', 'discard'] as const;

export type TaskKind = (typeof taskKinds)[number];

/** The orders of `pgcm upgrade`. They run in the background too. */
export const upgradeTaskKinds = [
  'survey',
  'rehearse',
  'stage',
  'convert',
  'warm',
  'analyse',
  'vouch',
  'forget',
] as const;

export type UpgradeTaskKind = (typeof upgradeTaskKinds)[number];

/**
 * - `look`: apply the spec, and report what a restart would change.
 * - `check`: validate the proposal of the operation.
 * - `reload`: reload the configuration, and then look.
 * - `restart`, `restart-primary`, `rebuild`: rows of the decision table carry these out.
 * - `halt`: stop PostgreSQL, and leave it stopped while the order stands.
 * - `restart-services`: `pgcm upkeep` on this host restarts the services that run old code. The host need not be a member.
 * - `confirm`: answer once no part of an upgrade is left to do. In a restart, answer after a checkpoint.
 */
export const orderKinds = [
  'look',
  'check',
  'reload',
  'restart',
  'restart-primary',
  'rebuild',
  'halt',
  'confirm',
  'restart-services',
  ...taskKinds,
  ...upgradeTaskKinds,
] as const;

export type OrderKind = (typeof orderKinds)[number];

export interface Order {
  readonly id: string;
  readonly member: string;
  readonly kind: OrderKind | 'unknown';
}

/** A member reports the last order that it has carried out. */
export interface Answer extends RestartFacts {
  /** The id of the order. */
  readonly order: string;
  /** Why the order has failed, or ''. Like the other texts, it may quote another program. */
  readonly problem: string;
  /** Only in the answers to `check` and `prepare`. */
  readonly warnings?: readonly string[] | undefined;
  readonly upgrade?: UpgradeFindings | undefined;
  /** The revision of the spec in the member's files. */
  readonly revision: number;
}

export interface Outcome {
  readonly result: Result | 'unknown';
  readonly message: string;
  /** The message with its code. Without it, the message is stored as `uncoded`. */
  readonly problem?: Problem | undefined;
}

/** An operation has stopped advancing. */
export interface Standstill {
  /** The number of its steps at that time. After another step, the mark no longer counts. */
  readonly step: number;
  /** The members that it waits for. */
  readonly members: readonly string[];
}

/** The state that operations of all kinds have. */
export interface CommonState {
  readonly orders: readonly Order[];
  /** One line for each step so far. */
  readonly steps: readonly string[];
  /** The indexes of the steps that may quote another program. An application host never gets these. */
  readonly privateSteps?: readonly number[] | undefined;
  readonly waitsFor: string;
  /** `waitsFor` with its code, if it has one. It also tells what a stuck operation waits for. */
  readonly wait?: Problem | undefined;
  /** Read it with `stuckOn`. */
  readonly stuck: Standstill | undefined;
  readonly isCancelled: boolean;
  /** Set at the end. etcd then deletes the operation within a minute. */
  readonly outcome: Outcome | undefined;
}

/** An operation of one of these kinds. Its phase is empty until it begins. */
export type OperationOf<Kinds extends OperationKind> = {
  [K in Kinds]: CommonRequest &
    KindRequests[K] &
    CommonState &
    KindProgress[K] & { readonly kind: K; readonly phase: OperationPhase<K> | '' };
}[Kinds];

export type KnownOperation = OperationOf<OperationKind>;

/** An operation of a later release. This host can show it, wait for it and end it, but does none of its work. */
export interface UnknownOperation extends CommonRequest, CommonState {
  readonly kind: 'unknown';
  readonly phase: 'unknown' | '';
  /** What this release does not know, in words. */
  readonly unknownPart: string;
  /** The record as it was read, so that the store can write it back whole. */
  readonly stored: { readonly kind: string; readonly proposal: Spec | undefined };
}

/** Work in several steps on the whole cluster. It is stored in etcd, so it outlives its command and any one host. */
export type Operation = KnownOperation | UnknownOperation;

export function newOperation(request: Request): KnownOperation {
  const state: CommonState = {
    orders: [],
    steps: [],
    waitsFor: '',
    wait: undefined,
    stuck: undefined,
    isCancelled: false,
    outcome: undefined,
  };
  // TypeScript cannot see that the request and the progress have the same kind.
  return { ...request, ...NO_PROGRESS[request.kind], ...state, phase: '' } as KnownOperation;
}

/** @param arePrivate whether the lines may quote another program */
export function withSteps<O extends CommonState>(
  operation: O,
  lines: readonly string[],
  arePrivate: boolean,
): O {
  if (lines.length === 0) return operation;
  const { steps, privateSteps = [] } = operation;
  const added = arePrivate ? lines.map((_, at) => steps.length + at) : [];
  return { ...operation, steps: [...steps, ...lines], privateSteps: [...privateSteps, ...added] };
}

/** What the operation waits for. 0.6.0 stores only the text. */
export const waitOf = ({ wait, waitsFor }: CommonState): Problem | undefined =>
  waitsFor === '' ? undefined : (wait ?? uncoded(waitsFor));

/** The kind as it is stored, for the history and for messages. */
export const kindName = (operation: Operation): string =>
  operation.kind === 'unknown' ? operation.stored.kind : operation.kind;

/** Ask this before you delete something that an operation of this kind needs. An unknown operation may need it too. */
export const mayBeOfKind = (operation: Operation | undefined, kind: OperationKind): boolean =>
  operation?.kind === kind || operation?.kind === 'unknown';

/**
 * Returns the operation that has given an order, with the type that this order needs.
 * @throws PgcmError `unsupported` if it has another kind
 */
export function requireKind<K extends OperationKind>(
  operation: Operation,
  kind: K,
): Extract<Operation, { kind: K }> {
  if (operation.kind === kind) return operation as Extract<Operation, { kind: K }>;
  throw new PgcmError(
    'unsupported',
    `this pgcm knows no such step of "${operation.summary}". Upgrade all members`,
  );
}

/** The spec that the operation wants, if it changes the spec. */
export function proposalIn(operation: Operation): Spec | undefined {
  if (operation.kind === 'unknown') return operation.stored.proposal;
  return 'proposal' in operation ? operation.proposal : undefined;
}

/** The standby that the operation is about to stop, or ''. */
export const sparedBy = (operation: Operation | undefined): string =>
  operation !== undefined && 'spared' in operation ? operation.spared : '';

/** The request in words, for those who have not made it. */
export const titleOf = ({ summary, isDryRun }: CommonRequest): string =>
  isDryRun ? `${summary} --dry-run` : summary;

/** Joins the steps in the result of a dry run. A stored text has no line breaks, so the command adds them here. */
export const THEN = '. Then it would ';

/** What an operation wants from `pgcm failover`. */
export type SwitchoverJob =
  /** Only the checks. Findings about the subjects in `except` do not count. */
  | { readonly kind: 'trial'; readonly except: readonly string[] }
  /** Only the rehearsal of this standby. */
  | { readonly kind: 'rehearsal'; readonly of: string }
  /**
   * The result of this attempt, which an earlier planner may have begun. Only `move` begins it otherwise.
   * The id of the switchover starts with `attempt`, if there is one.
   */
  | {
      readonly kind: 'move' | 'result';
      readonly to: string;
      readonly attempt?: string;
      readonly by?: string;
    };

/** Names the switchover that the operation runs in its current step. */
export const attemptOf = ({ id, steps }: Operation): string => `${id}.${steps.length}`;

/** The failover API accepts only letters, digits and hyphens in the id of a switchover, and at most 64. */
export const idInAttempt = (attempt: string, unique: string): string =>
  `op-${attempt.replace(/[^A-Za-z0-9]/g, '-').slice(-48)}-${unique}`;

export interface SwitchoverResult {
  readonly ending: SwitchoverEnding;
  /** Empty if it is done, or if only `losses` are in the way of a trial. */
  readonly failure: string;
  /** What the move would lose without consent. Omitted if nothing. */
  readonly losses?: readonly Finding[];
  /** What the checks have found. Of a trial, only what is not in its way. */
  readonly findings?: readonly Finding[];
}

/** The result of a switchover whose host has died, or that a failover has made needless. */
export const NO_REPORT: SwitchoverResult = { ending: 'failed', failure: 'the switchover has left no report' };

/** The members that a stuck operation waits for. Undefined unless it is stuck. */
export const stuckOn = ({ stuck, steps }: Operation): readonly string[] | undefined =>
  stuck !== undefined && stuck.step === steps.length ? stuck.members : undefined;

/** Only a change of settings may run beside an operation that is stuck. */
export const changesSettings = ({ kind }: Operation): boolean => kind === 'configure';

/** The operation that runs, followed by the change of settings that runs beside it, if there is one. */
export function begun(operations: readonly Operation[] = []): readonly Operation[] {
  return operations
    .filter(({ phase, outcome }) => phase !== '' && outcome === undefined)
    .sort((a, b) => Number(changesSettings(a)) - Number(changesSettings(b)));
}

/** The operation that runs. If it is stuck, a change of settings can run beside it: see `begun`. */
export const running = (operations: readonly Operation[] = []): Operation | undefined => begun(operations)[0];

/** The member's current order. That of a stuck operation comes first, so a change of settings interrupts no work. */
export function orderFor(
  member: string,
  operations: readonly Operation[] = [],
): { readonly order: Order; readonly operation: Operation } | undefined {
  for (const operation of begun(operations)) {
    const order = operation.orders.find((one) => one.member === member);
    if (order !== undefined) return { order, operation };
  }
  return undefined;
}

/** The operations that have not ended, in the order in which they are due. */
export function unfinished(operations: readonly Operation[] = []): readonly Operation[] {
  const due = ({ at, requestedAt }: Operation): number => Date.parse(at ?? requestedAt);
  return operations.filter(({ outcome }) => outcome === undefined).sort((a, b) => due(a) - due(b));
}

export interface OperationStore {
  request(operation: Operation, signal: AbortSignal): Promise<void>;

  /** @returns false if the operation has already ended */
  cancel(id: string, signal: AbortSignal): Promise<boolean>;

  /** Takes the lease under which one member runs the planner. Returns undefined if another member has it. */
  lead(member: string, signal: AbortSignal): Promise<Leadership | undefined>;
}

export interface RecordChange {
  readonly next: Entitlement;
  readonly expected: Revision;
}

export interface Leadership {
  readonly lost: AbortSignal;

  /**
   * Replaces an operation, and the spec and the entitlement record with it.
   * @returns false if the operation is no longer `before`, or the record has another revision
   * @throws PgcmError `lock-lost`, or BusyError if `after` must wait for another job
   */
  write(
    before: Operation,
    after: Operation,
    spec: Spec | undefined,
    signal: AbortSignal,
    record?: RecordChange,
  ): Promise<boolean>;

  release(signal: AbortSignal): Promise<void>;
}

/** Something that has happened to the cluster, apart from a switchover. */
export interface JournalEntry {
  readonly id: string;
  readonly at: string;
  /** `failover`, `needless-failover`, `promotion`, `repair`, `loss`, or the kind of an operation. */
  readonly kind: string;
  /** Who asked for it. Empty if pgcm has acted by itself. */
  readonly by: string;
  readonly text: string;
  /** Set by the writer if the text may quote another program. For a repair, that is the default. */
  readonly isPrivate?: boolean;
  readonly elapsed: Milliseconds | undefined;
  /** Only for an operation. */
  readonly outcome: Outcome | undefined;
  /** Only for a failover, also a needless one. */
  readonly primaries?: PrimaryChange | undefined;
}

export interface PrimaryChange {
  readonly from: string;
  readonly to: string;
}

export interface SpecVersion {
  readonly at: string;
  readonly by: string;
  readonly summary: string;
  readonly spec: Spec;
}

/** Both lists have the newest entry first. Adding the same entry twice does no harm. */
export interface Journal {
  add(entry: JournalEntry, signal: AbortSignal): Promise<void>;
  entries(signal: AbortSignal): Promise<readonly JournalEntry[]>;
  addVersion(version: SpecVersion, signal: AbortSignal): Promise<void>;
  versions(signal: AbortSignal): Promise<readonly SpecVersion[]>;
}
