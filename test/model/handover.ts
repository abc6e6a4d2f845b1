import { decide, decisions, type Decision, type View } from '../../src/member/decide/decide.js';
import { explore, type Exploration, type Step } from './explorer.js';

/**
 * The model of one planned switchover in a native cluster (docs/developers/model.md). The cluster model shows that no order of
 * stops and promotions loses a synchronous commit. This model adds what a planned switchover promises beyond that.
 * WAL is a count of records. Every commit is asynchronous, which is the worst case. Direct clients commit until the
 * shutdown begins. If `supervise` dies on the old primary, they may lose commits, as in a failover.
 */
export const handoverRules = {
  drain: 'the request is written only after a synchronous commit has sent all WAL to the target',
  last: 'the shutdown is cut short only after a last commit has sent all WAL to the target',
  giveUp: 'if that commit is late, the old primary withdraws the request before the target stops waiting',
  shutdown: 'the target waits for the end of the stream before its promotion',
  limit: 'the target waits for the end of the stream only for a limited time',
  request: 'a promotion is claimed and confirmed only while the request exists',
  lock: 'a promotion is claimed and confirmed only while the command holds the failover lock',
} as const;

export type HandoverRule = keyof typeof handoverRules;

export interface Handover {
  readonly clients: 'running' | 'paused' | 'moved' | 'back';
  readonly command: 'begun' | 'paused' | 'drained' | 'requested' | 'over';
  readonly hasRequest: boolean;
  readonly hasLock: boolean;
  /** `again`: the old primary has started again, and has promoted itself. */
  readonly old: 'primary' | 'stopping' | 'checkpointed' | 'down' | 'again';
  readonly target: 'standby' | 'claimed' | 'promoted' | 'confirmed' | 'failed';
  /** Whether supervise works on the old primary. */
  readonly isSupervised: boolean;
  readonly hasDied: boolean;
  readonly hasLastCommit: boolean;
  /** Whether a time limit has ended the shutdown, or the target's wait for it. */
  readonly isForced: boolean;
  /** The end of the old primary's WAL, of its last acknowledged commit, and of the WAL on the two standbys. */
  readonly written: number;
  readonly acknowledged: number;
  /** The same for direct clients. */
  readonly direct: number;
  readonly received: number;
  readonly third: number;
}

const MAX_WRITES = 3;

const initial: Handover = {
  ...{ clients: 'running', command: 'begun', hasRequest: false, hasLock: true },
  ...{ old: 'primary', target: 'standby', isSupervised: true, isForced: false },
  ...{ hasDied: false, hasLastCommit: false },
  ...{ written: 0, acknowledged: 0, direct: 0, received: 0, third: 0 },
};

type Has = (rule: HandoverRule) => boolean;
type Change = readonly [when: boolean, what: string, change: Partial<Handover>, kind?: 'may'];

function postgres({ clients, old, target, written, received, third }: Handover): readonly Change[] {
  const writes = old === 'primary' && written < MAX_WRITES;
  const sends = old === 'primary' || old === 'stopping' || old === 'checkpointed';
  const next = written + 1;
  return [
    [writes && clients !== 'paused' && clients !== 'moved', 'a client commits', { written: next, acknowledged: next }, 'may'],
    [writes && clients === 'paused', 'a direct client commits', { written: next, direct: next }, 'may'],
    [writes, 'autovacuum writes', { written: next }, 'may'],
    [old === 'stopping', 'the shutdown checkpoint is written', { old: 'checkpointed', written: next }, 'may'],
    [sends && received < written && (target === 'standby' || target === 'claimed'), 'the target receives WAL', { received: received + 1 }],
    [sends && third < written, 'the other standby receives WAL', { third: third + 1 }, 'may'],
    [old === 'checkpointed' && received === written, 'the stream to the target ends', { old: 'down' }],
  ]; // oxfmt-ignore
}

function command(state: Handover, has: Has): readonly Change[] {
  const { command: at, clients, old, target, hasRequest, hasLock, written, received } = state;
  const isDrained = has('drain') ? at === 'drained' : at === 'paused';
  const isWritable = old === 'primary' || old === 'again';
  return [
    [at === 'begun', 'the clients are paused', { command: 'paused', clients: 'paused' }],
    [at === 'paused' && received === written, 'a synchronous commit succeeds', { command: 'drained' }],
    [isDrained, 'the request is written', { command: 'requested', hasRequest: true }],
    [at !== 'over', 'the command gives up, and withdraws its request', { command: 'over', hasRequest: false }],
    [hasLock, 'the command dies, and its lock expires', { command: 'over', hasLock: false }, 'may'],
    [!hasLock && hasRequest, 'the janitor withdraws the request', { hasRequest: false }],
    [clients === 'paused' && target === 'confirmed', 'the clients continue on the target', { clients: 'moved' }],
    [clients === 'paused' && at === 'over' && isWritable && target !== 'confirmed', 'the clients continue on the old primary', { clients: 'back' }],
  ]; // oxfmt-ignore
}

const healthy: View = {
  ...{ maintenance: false, record: 'good', local: 'standby', isConfirmed: false, isCutOff: false },
  ...{ primary: 'works', stream: 'fits', isPromotable: true, needsRestart: false },
  ...{ isClaimed: false, isRequested: false },
};

/** The production code chooses what the two members do. */
function members(state: Handover, has: Has, table: readonly Decision[]): readonly Change[] {
  const { old, target, hasRequest, hasLock, isSupervised, hasLastCommit, written, received } = state;
  const does = (view: Partial<View>) => decide({ ...healthy, ...view }, table).action;
  const isValid = (hasRequest || !has('request')) && (hasLock || !has('lock')) && old !== 'again';
  const handsOver =
    does({ local: 'primary', isConfirmed: true, isHandingOver: hasRequest && hasLock }) === 'hand-over';
  const isStopping = old === 'stopping' || old === 'checkpointed';
  const mayCut = hasLastCommit || !has('last');
  // The target's limit is longer than the old primary's.
  const isOverdue = mayCut || !hasRequest || !hasLock || state.hasDied || !has('giveUp');
  const isBusy = target === 'claimed' || target === 'promoted';
  return [
    [isSupervised && old === 'primary' && handsOver, 'the old primary begins a fast shutdown', { old: 'stopping' }],
    [isSupervised && old === 'stopping' && received === written, 'the last commit succeeds', { hasLastCommit: true }, 'may'],
    [isSupervised && isStopping && !mayCut && hasRequest, 'the old primary withdraws the request', { hasRequest: false }],
    [isSupervised && isStopping && !hasRequest, 'it finishes the shutdown without the target', { old: 'down', isForced: true }],
    [isSupervised && isStopping && mayCut, 'the shutdown takes too long, and becomes immediate', { old: 'down', isForced: true }],
    [isSupervised, 'supervise dies on the old primary', { isSupervised: false, hasDied: true }, 'may'],
    [!isSupervised && target !== 'claimed', 'supervise is back on the old primary', { isSupervised: true }],
    [target === 'standby' && isValid && does({ isRequested: hasRequest }) === 'promote', 'the target claims a timeline', { target: 'claimed' }],
    [target === 'claimed' && (old === 'down' || !has('shutdown')), 'the target is promoted', { target: 'promoted' }],
    [target === 'claimed' && has('limit') && isOverdue, 'the target stops waiting, and is promoted', { target: 'promoted', isForced: true }],
    [target === 'promoted' && isValid, 'the promotion is confirmed', { target: 'confirmed' }],
    [target === 'promoted' && !isValid, 'the promotion is not confirmed', { target: 'failed' }],
    [isBusy, 'the promotion fails', { target: 'failed' }, 'may'],
    [isSupervised && old === 'down' && target !== 'confirmed' && does({ primary: 'lost' }) === 'promote', 'the old primary becomes the primary again', { old: 'again' }],
  ]; // oxfmt-ignore
}

export function broken({
  clients,
  target,
  isForced,
  written,
  acknowledged,
  direct,
  hasDied,
  received,
  third,
}: Handover): string | undefined {
  if (target !== 'confirmed') return undefined;
  if (clients === 'back')
    return 'the target became the primary after the clients had returned to the old one';
  if (received < acknowledged) return 'an acknowledged commit is lost';
  if (received < direct && !hasDied) return 'a commit of a direct client is lost';
  return !isForced && Math.max(written, third) > received ? 'a member needs a repair' : undefined;
}

export function exploreHandover(
  without?: HandoverRule,
  table: readonly Decision[] = decisions,
  isForbidden: (state: Handover) => string | undefined = broken,
): Exploration<Handover> {
  const has: Has = (rule) => rule !== without;
  const steps = (state: Handover): readonly Step<Handover>[] =>
    [...postgres(state), ...command(state, has), ...members(state, has, table)]
      .filter(([when]) => when)
      .map(([, what, change, kind]) => ({ what, next: { ...state, ...change }, reliable: kind !== 'may' }));
  const liveness = {
    shouldRecover: () => true,
    goal: ({ clients }: Handover) => clients !== 'paused',
    recovery: (state: Handover) => steps(state).filter(({ reliable }) => reliable),
  };
  const model = { initial: [initial], steps, key: (state: Handover) => JSON.stringify(state) };
  return explore(model, { broken: isForbidden, liveness }, { states: 1_000_000, depth: Infinity });
}
