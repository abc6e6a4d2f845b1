import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Backlog } from '../../src/member/decide/backlog.js';
import { decide, type Action, type DecisionName, type View } from '../../src/member/decide/decide.js';
import { placeOf, type Candidate } from '../../src/member/decide/succession.js';

type Change = Partial<View>;

const standby: View = {
  ...{ maintenance: false, record: 'good', local: 'standby', isConfirmed: false, isCutOff: false },
  ...{ primary: 'works', stream: 'fits', isPromotable: true, isClaimed: false, isRequested: false },
  needsRestart: false,
};
const primary: Change = { local: 'primary', isConfirmed: true, isPromotable: false };
const lost: Change = { primary: 'lost' };
const requested: Change = { isRequested: true };
const inStates = (...states: View['local'][]): Change[] => states.map((local) => ({ local }));
const all = (changes: Change[], more: Change): Change[] => changes.map((one) => ({ ...one, ...more }));

const running = inStates('starting', 'standby', 'primary');
const noData = inStates('empty', 'unfinished');
const needsSource: Change[] = [
  { stream: 'differs' },
  { stream: 'elsewhere' },
  { order: 'restart' },
  { order: 'rebuild' },
];
const primaryWork = all([{ isHandingOver: true }, { order: 'restart-primary' }], primary);
const needsRecord = [
  lost,
  requested,
  ...needsSource,
  ...noData,
  ...all(noData, { order: 'rebuild' }),
  ...primaryWork,
  ...inStates('primary'),
  { isFrozen: true },
  { needsRestart: true },
];
const cutOff: Change = { ...primary, record: 'unreadable', isCutOff: true };
const anyWork = [...needsRecord, ...inStates('stopped', 'remains'), { isHalted: true }];

describe("a member's next action", () => {
  const rules: Record<string, [Action, Change[]]> = {
    'nothing is touched in maintenance': [
      'wait',
      [{ maintenance: true }, { isLeftAlone: true }].flatMap((mode) =>
        all([...anyWork, cutOff, { upgrade: 'ended' }], mode),
      ),
    ],
    'data that is being upgraded is not touched': ['wait', all(anyWork, { upgrade: 'converting' })],
    'the reserve of an upgrade is not touched': ['wait', all(anyWork, { upgrade: 'reserve' })],
    'an ended upgrade is settled before anything else': ['settle', all(anyWork, { upgrade: 'ended' })],
    'a halted member shuts down cleanly': [
      'restart',
      all([...running, { local: 'remains' }, lost], { isHalted: true }),
    ],
    'a halted member stays stopped': ['wait', all([...noData, { local: 'stopped' }], { isHalted: true })],
    'vanished and foreign data is never replaced': [
      'wait',
      inStates('vanished', 'foreign').flatMap((state) => all(needsRecord, state)),
    ],
    'a missing, unreadable or untrusted record is no ground for a change': [
      'wait',
      (['missing', 'unreadable', 'untrusted'] as const).flatMap((record) =>
        all([...needsRecord, { upgrade: 'ended', local: 'stopped' }], { record }),
      ),
    ],
    'a stopped member starts, even without etcd or a source for its rebuild': [
      'start',
      all(
        [
          {},
          { record: 'unreadable' },
          { record: 'untrusted' },
          { isFrozen: true },
          { ...lost, order: 'rebuild' },
        ],
        { local: 'stopped' },
      ),
    ],
    'a primary that has stopped for a restart in place does not become a standby, even without etcd': [
      'resume',
      all([{}, { record: 'unreadable' }], { local: 'stopped', mayResume: true }),
    ],
    'nor does it start while a standby is being promoted': [
      'wait',
      [{ local: 'stopped', mayResume: true, isClaimed: true }],
    ],
    'a member of no cluster does not start': ['wait', [{ local: 'stopped', record: 'missing' }]],
    'a frozen postmaster is stopped': ['stop', all([...running, primary, lost], { isFrozen: true })],
    'the processes of a dead postmaster are stopped': [
      'stop',
      all([{}, { record: 'unreadable' }], { local: 'remains' }),
    ],
    'a primary that is cut off stops': ['stop', [cutOff]],
    'isolation stops neither a standby, nor a primary that hears etcd again': [
      'wait',
      [
        { ...cutOff, local: 'standby' },
        { ...cutOff, record: 'good' },
      ],
    ],
    'an unconfirmed primary stops': [
      'stop',
      all([...needsRecord, { cannotServe: true }, { isClaimed: true }], { ...primary, isConfirmed: false }),
    ],
    'the confirmed primary keeps running': [
      'wait',
      all(
        [
          ...needsSource,
          lost,
          { needsRestart: true },
          { cannotServe: true },
          { order: 'restart-primary', isClaimed: true },
        ],
        primary,
      ),
    ],
    'the primary hands over, even if it cannot serve': [
      'hand-over',
      all([...primaryWork, { ...primary, cannotServe: true }], { isHandingOver: true }),
    ],
    'a restart follows an order or unfit settings': [
      'restart',
      [{ ...primary, order: 'restart-primary' }, { order: 'restart' }, { ...lost, needsRestart: true }],
    ],
    'a start is not interrupted for better settings': ['wait', [{ local: 'starting', needsRestart: true }]],
    'a standby does not do the work of a primary': ['wait', all(primaryWork, { local: 'standby' })],
    'a member without data copies it': ['copy', [...noData, ...all(noData, { isFrozen: true })]],
    'a rebuild needs no running PostgreSQL': [
      'rebuild',
      all([...noData, ...inStates('stopped', 'starting', 'standby')], { order: 'rebuild' }),
    ],
    'a diverged standby is repaired, not promoted': ['repair', all([{}, requested], { stream: 'differs' })],
    'a standby follows a new primary': ['follow', [{ stream: 'elsewhere' }]],
    'no data is given up unless the primary works': [
      'wait',
      (['lost', 'unknown'] as const).flatMap((state) =>
        all([...needsSource, ...noData], { primary: state, isPromotable: false }),
      ),
    ],
    'a lost primary is replaced before other work': [
      'promote',
      all([{}, ...needsSource, { local: 'starting' }], lost),
    ],
    'the target of a switchover does not wait for others': [
      'promote',
      all([{}, { ...lost, isReserved: true, hasBacklog: true }], requested),
    ],
    'a member that may lack commits is never promoted': [
      'wait',
      all([lost, requested, { ...lost, sortsOtherwise: true }], { isPromotable: false }),
    ],
    'a claim keeps other members out': ['wait', all([lost, requested], { isClaimed: true })],
    'a failover waits for the target of a switchover, and for the replay': [
      'wait',
      all([{ isReserved: true }, { hasBacklog: true }], lost),
    ],
    'a primary that may work is not replaced': ['wait', [{}, { primary: 'unknown' }]],
  };
  for (const [rule, [action, changes]] of Object.entries(rules)) {
    it(rule, () => {
      for (const change of changes)
        assert.equal(decide({ ...standby, ...change }).action, action, JSON.stringify(change));
    });
  }

  it('a member that waits gives the true reason', () => {
    const reasons: [DecisionName, Change][] = [
      ['primary', primary],
      ['giving-up', { ...primary, cannotServe: true }],
      ['standby', { hasBacklog: true, sortsOtherwise: true }],
      ['starting', { local: 'starting' }],
      ['no-source', { ...lost, local: 'empty' }],
      ['no-source', { ...lost, local: 'unfinished' }],
      ['sort-order', { ...lost, isPromotable: false, sortsOtherwise: true }],
      ['incomplete', { ...lost, isPromotable: false, hasBacklog: true }],
    ];
    for (const [name, change] of reasons) assert.equal(decide({ ...standby, ...change }).name, name);
  });
});

describe('the order of succession', () => {
  const places = (...candidates: Partial<Candidate>[]): number[] => {
    const named = candidates.map((one, at) => ({ name: `pg0${at}`, failedClaims: 0, position: 5n, ...one }));
    return named.map(({ name }) => placeOf(name, named));
  };

  it('goes by failed claims, then fitness, failures in the rehearsal, and WAL', () => {
    const worstFirst = [
      { failedClaims: 1, position: 9n },
      { isUnfit: true, position: 8n },
      { failures: 1, position: 7n },
      {},
      { position: 6n },
    ];
    assert.deepEqual(places(...worstFirst), [4, 3, 2, 1, 0]);
    assert.deepEqual(places(...worstFirst.toReversed()), [0, 1, 2, 3, 4]);
  });

  it('goes by name among equals, and if any position is unknown', () => {
    assert.deepEqual(places({}, { isUnfit: false, failures: 0 }, {}), [0, 1, 2]);
    assert.deepEqual(places({}, { position: 0n }, { position: 9n }), [0, 1, 2]);
  });

  it('does not delay a member that is no candidate', () => {
    assert.equal(placeOf('pg02', [{ name: 'pg01', failedClaims: 0, position: 5n }]), 0);
  });
});

it('a backlog is more than 16 MB of WAL beyond a known replay position', () => {
  const backlogs = [undefined, 5n, 4n].map((replayed) =>
    new Backlog().isShrinking(2n ** 24n + 5n, replayed, 0),
  );
  assert.deepEqual(backlogs, [false, false, true]);
});
