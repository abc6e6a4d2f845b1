import { explore, type Exploration, type Step } from './explorer.js';

/** The model of `pgcm recover`, between the survivor, one proxy, and the lost hosts as one party (docs/developers/model.md). */
export const recoveryRules = {
  identity: 'the new etcd has another cluster ID',
  private: 'other hosts reach the new etcd only when it has the notice',
  store: 'a proxy stores the notice before it uses the new etcd',
  ask: 'a booting member asks the members that it knows',
  wait: 'if one does not answer, it waits for the calls of the other hosts',
  tell: 'the hosts of the recovered cluster call the lost ones',
  keep: 'a lost host follows no primary until an administrator discards its data',
} as const;

export type RecoveryRule = keyof typeof recoveryRules;

export interface Recovery {
  readonly newEtcd: 'none' | 'empty' | 'complete';
  /** Whom the lost hosts reach. They know the survivor, but not the proxy. */
  readonly reach: 'nobody' | 'survivor' | 'proxy';
  readonly old: 'off' | 'booting' | 'asked' | 'primary' | 'stopped';
  readonly oldKnows: boolean;
  /** Whether they have reached a host of the recovered cluster ever since their boot. */
  readonly hasHadContact: boolean;
  readonly oldCommits: 'none' | 'kept' | 'despite contact' | 'rewound';
  readonly follows: 'nothing' | 'old' | 'new';
  readonly hasFollowedNew: boolean;
  readonly proxyKnows: 'nothing' | 'in memory' | 'on disk';
}

type Change = readonly [when: boolean, what: string, change: Partial<Recovery>, kind?: 'may'];

const inContact = ({ reach, newEtcd, proxyKnows }: Recovery): boolean =>
  reach === 'survivor' ? newEtcd !== 'none' : reach === 'proxy' && proxyKnows !== 'nothing';

function changes(state: Recovery, has: (rule: RecoveryRule) => boolean): readonly Change[] {
  const { newEtcd, reach, old, oldKnows, hasHadContact, oldCommits, follows, proxyKnows } = state;
  const isCalled = has('tell') && inContact(state);
  const isOpen = newEtcd === 'complete' || (newEtcd === 'empty' && !has('private'));
  const learnt = has('store') ? 'on disk' : 'in memory';
  const mayStart = old === 'asked' && !oldKnows && (reach === 'survivor' || !has('wait') || !isCalled);
  const commit = hasHadContact ? 'despite contact' : 'kept';
  return [
    [newEtcd === 'none' && reach !== 'survivor', 'the survivor stores the notice, and starts a new etcd', { newEtcd: 'empty' }],
    [newEtcd === 'empty', 'the new etcd gets the keys and the notice', { newEtcd: 'complete' }],
    [isOpen && follows !== 'new', 'the proxy meets the new etcd', { follows: 'new', hasFollowedNew: true, ...(newEtcd === 'complete' && proxyKnows === 'nothing' && { proxyKnows: learnt }) }, 'may'],
    [old === 'primary' && reach === 'proxy' && (proxyKnows === 'nothing' || !has('identity')), 'the proxy meets the old etcd', { follows: 'old' }, 'may'],
    [true, 'the proxy reboots', { follows: 'nothing', ...(proxyKnows === 'in memory' && { proxyKnows: 'nothing' }) }, 'may'],
    [old === 'off', 'the lost hosts boot', { old: 'booting', hasHadContact: inContact(state) }, 'may'],
    [old === 'booting', 'they ask the survivor', { old: 'asked', oldKnows: oldKnows || (has('ask') && reach === 'survivor' && inContact(state)) }],
    [mayStart, 'they elect a primary', { old: 'primary' }, 'may'],
    [old === 'primary', 'their primary acknowledges a commit, and archives it', { oldCommits: commit }, 'may'],
    [isCalled && !oldKnows && old !== 'off', 'a host of the recovered cluster tells them', { oldKnows: true, old: 'stopped' }],
    [oldKnows && old === 'asked', 'they stay stopped', { old: 'stopped' }],
    [old === 'stopped' && oldCommits === 'kept' && !has('keep'), 'they are repaired as standbys', { oldCommits: 'rewound' }],
    [old !== 'off', 'they lose their power', { old: 'off' }, 'may'],
    ...(['nobody', 'survivor', 'proxy'] as const).map((whom): Change => [reach !== whom, `the lost hosts reach ${whom}`, { reach: whom, hasHadContact: false }, 'may']),
  ]; // oxfmt-ignore
}

function broken({ follows, hasFollowedNew, oldCommits }: Recovery): string | undefined {
  if (follows === 'old' && hasFollowedNew) return 'the proxy has returned to the old cluster';
  if (oldCommits === 'despite contact')
    return 'a lost host has acknowledged a commit in reach of the cluster';
  return oldCommits === 'rewound' ? 'the only copy of a commit is gone' : undefined;
}

export function exploreRecovery(without?: RecoveryRule): Exploration<Recovery> {
  const initial: Recovery = {
    ...{ newEtcd: 'none', reach: 'nobody', old: 'off', oldKnows: false, hasHadContact: false },
    ...{ oldCommits: 'none', follows: 'old', hasFollowedNew: false, proxyKnows: 'nothing' },
  };
  const steps = (state: Recovery): readonly Step<Recovery>[] =>
    changes(state, (rule) => rule !== without)
      .filter(([when]) => when)
      .map(([, what, change, kind]) => ({ what, next: { ...state, ...change }, reliable: kind !== 'may' }));
  // A primary that already runs when the network returns must stop.
  const liveness = {
    shouldRecover: inContact,
    goal: ({ old }: Recovery) => old !== 'primary',
    recovery: (state: Recovery) => steps(state).filter(({ reliable }) => reliable),
  };
  const model = { initial: [initial], steps, key: (state: Recovery) => JSON.stringify(state) };
  return explore(model, { broken, liveness }, { states: 100_000, depth: Infinity });
}
