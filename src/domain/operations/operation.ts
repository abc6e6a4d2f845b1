import type { Entitlement } from '../replication/entitlement.js';
import type { Revision } from '../routing/route.js';
import type { RestartFacts, Spec } from './spec.js';
import type { Milliseconds } from '../time.js';
import type { UpgradeFindings, UpgradePlan } from './upgrade-state.js';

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
 * - `confirm`: answer once no part of an upgrade is left to do.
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
  /** Why the order has failed, or ''. */
  readonly problem: string;
  /** Only in the answers to `check` and `prepare`. */
  readonly warnings?: readonly string[] | undefined;
  readonly upgrade?: UpgradeFindings | undefined;
  /** The revision of the spec in the member's files. */
  readonly revision: number;
}

/**
 * - `refused`: nothing was changed.
 * - `undone`: a change did not work, and was taken back.
 * - `stopped`: a part of the work is done.
 */
export const results = ['done', 'refused', 'undone', 'stopped', 'cancelled'] as const;

export type Result = (typeof results)[number];

export interface Outcome {
  readonly result: Result | 'unknown';
  readonly message: string;
}

/** What a command asks for. */
export interface Request {
  readonly id: string;
  /** Chooses the planner. */
  readonly kind: string;
  /** The request in words, such as `restart pg02`. */
  readonly summary: string;
  /** USER@HOST. */
  readonly by: string;
  readonly requestedAt: string;
  /** The operation does not begin before this time. */
  readonly at: string | undefined;
  /** The members that the command has named. */
  readonly members: readonly string[];
  /** The options of the command, such as `dry-run`. */
  readonly flags: readonly string[];
  /** The spec that the command wants. */
  readonly proposal: Spec | undefined;
  /** Where a restore ends. */
  readonly target?: string | undefined;
  readonly upgrade?: UpgradePlan | undefined;
}

/** What the planner needs to continue, on any host. An empty name means no member. */
export interface Progress {
  /** Empty until the operation begins. */
  readonly phase: string;
  readonly orders: readonly Order[];
  /** The members that the operation has yet to deal with. */
  readonly todo: readonly string[];
  /** The members that use the proposal instead of the spec. */
  readonly trying: readonly string[];
  /** The standby that is about to be stopped. Another one becomes synchronous, if possible. */
  readonly spared: string;
  /** The primary that the operation moves away, and its successor. */
  readonly from: string;
  readonly to: string;
  /** Whether the promotion of `to` must lower limits such as max_connections. */
  readonly lowers: boolean;
  /** The settings that the operation puts into effect. */
  readonly settings: readonly string[];
  /** Why the last switchover has failed, or ''. */
  readonly failure: string;
  /** How that switchover has ended. Read it with `endingOf`. */
  readonly ending?: SwitchoverEnding | 'unknown' | undefined;
  /** How often a switchover was refused, and tried again. */
  readonly refusals?: number | undefined;
}

export const NOT_BEGUN: Progress = {
  phase: '',
  orders: [],
  todo: [],
  trying: [],
  settings: [],
  spared: '',
  from: '',
  to: '',
  lowers: false,
  failure: '',
};

/** An operation has stopped advancing. */
export interface Standstill {
  /** The number of its steps at that time. An earlier release takes the next step without removing this mark. */
  readonly step: number;
  /** The members that it waits for. */
  readonly members: readonly string[];
}

/** Work in several steps on the whole cluster. It is stored in etcd, so it outlives its command and any one host. */
export interface Operation extends Request, Progress {
  /** One line for each step so far. */
  readonly steps: readonly string[];
  readonly waitsFor: string;
  /** Read it with `stuckOn`. */
  readonly stuck?: Standstill | undefined;
  readonly isCancelled: boolean;
  /** Set at the end. etcd then deletes the operation within a minute. */
  readonly outcome: Outcome | undefined;
}

export function newOperation(request: Request): Operation {
  return { ...request, ...NOT_BEGUN, steps: [], waitsFor: '', isCancelled: false, outcome: undefined };
}

export const isDryRun = ({ flags }: Pick<Request, 'flags'>): boolean => flags.includes('dry-run');

/** The request in words, for those who have not made it. */
export const titleOf = (request: Request): string =>
  isDryRun(request) ? `${request.summary} --dry-run` : request.summary;

/** The flag that allows a restart for this setting, or for any. */
export const restartFlag = (setting = ''): string =>
  `for:${setting
    .toLowerCase()
    .replace(/[^\w.]/g, '_')
    .slice(0, 100)}`;

/** An operation has room for 20 flags. */
const MOST_RESTART_FLAGS = 6;

export const restartFlags = (settings: readonly string[]): readonly string[] =>
  settings.length > MOST_RESTART_FLAGS ? [restartFlag()] : settings.map((name) => restartFlag(name));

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
  | { readonly kind: 'move' | 'result'; readonly to: string; readonly attempt?: string };

/** Names the switchover that the operation runs in its current step. */
export const attemptOf = ({ id, steps }: Operation): string => `${id}.${steps.length}`;

/** The failover API accepts only letters, digits and hyphens in the id of a switchover, and at most 64. */
export const idInAttempt = (attempt: string, unique: string): string =>
  `op-${attempt.replace(/[^A-Za-z0-9]/g, '-').slice(-48)}-${unique}`;

/** One that is `refused` has not got beyond its checks and its lock. */
export const switchoverEndings = ['done', 'refused', 'failed', 'failed-after-move'] as const;

export type SwitchoverEnding = (typeof switchoverEndings)[number];

export interface SwitchoverResult {
  readonly ending: SwitchoverEnding;
  /** Empty if it is done. */
  readonly failure: string;
}

const REHEARSED = 'rehearsed:';

export const rehearsedFlag = (member: string): string => `${REHEARSED}${member}`;

/** The flags of an operation after this job. Only the last rehearsal counts. */
export function flagsAfter(job: SwitchoverJob, flags: readonly string[]): readonly string[] {
  if (job.kind !== 'rehearsal') return ['tried', ...flags];
  return [rehearsedFlag(job.of), ...flags.filter((flag) => !flag.startsWith(REHEARSED))];
}

/** Begins the `failure` of a switchover that had already asked for the move. */
export const AFTER_MOVE = 'the switchover has failed after the move had begun: ';

/** The `failure` of a switchover that has succeeded. It is shown only if the old primary is the primary again. */
export const MOVED_BACK = 'it has moved back';

/** For a switchover whose host has died, or that a failover has made needless. */
export const NO_REPORT: SwitchoverResult = { ending: 'failed', failure: 'the switchover has left no report' };

/** The planner of an earlier release stores no `ending`. Its format has the two marks above instead. */
export function endingOf({ ending, failure }: Progress): Progress['ending'] {
  if (failure === '') return undefined;
  if (ending !== undefined) return ending;
  return failure === MOVED_BACK ? 'done' : failure.startsWith(AFTER_MOVE) ? 'failed-after-move' : 'failed';
}

/** The members that a stuck operation waits for. Undefined unless it is stuck. */
export const stuckOn = ({ stuck, steps }: Operation): readonly string[] | undefined =>
  stuck !== undefined && stuck.step === steps.length ? stuck.members : undefined;

/** Only such an operation can pass one that is stuck. */
export const changesSettings = ({ kind }: Request): boolean => kind === 'configure';

/** The operation that runs, followed by the change of settings that passes it, if there is one. */
export function begun(operations: readonly Operation[] = []): readonly Operation[] {
  return operations
    .filter(({ phase, outcome }) => phase !== '' && outcome === undefined)
    .sort((a, b) => Number(changesSettings(a)) - Number(changesSettings(b)));
}

/**
 * The one operation that members follow now. A change of settings that passes it adds orders for the other members.
 * So the stuck operation loses no order, and with it no work.
 */
export function running(operations: readonly Operation[] = []): Operation | undefined {
  const [first, passing] = begun(operations);
  if (first === undefined || passing === undefined) return first;
  const { orders, proposal, trying } = passing;
  return { ...first, orders: [...first.orders, ...orders], proposal, trying };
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
  /** `failover`, `needless-failover`, `promotion`, `repair`, or the kind of an operation. */
  readonly kind: string;
  /** Who asked for it. Empty if pgcm has acted by itself. */
  readonly by: string;
  readonly text: string;
  readonly elapsed: Milliseconds | undefined;
  /** Only for an operation. */
  readonly outcome: Outcome | undefined;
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
