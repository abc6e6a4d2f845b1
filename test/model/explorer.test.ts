import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import type { Finding, Model, Step } from './explorer.js';
import { explore } from './explorer.js';

const noLimits = { states: 1_000_000, depth: Infinity };
const never = { broken: () => undefined };

/** A puzzle: two jugs of 3 and 5 litres, and a tap. */
interface Jugs {
  readonly small: number;
  readonly large: number;
}

const jugs: Model<Jugs> = {
  initial: [{ small: 0, large: 0 }],
  key: ({ small, large }) => `${small},${large}`,
  steps: ({ small, large }) => {
    const toLarge = Math.min(small, 5 - large);
    const toSmall = Math.min(large, 3 - small);
    return [
      step('fill small', { small: 3, large }),
      step('fill large', { small, large: 5 }),
      step('empty small', { small: 0, large }),
      step('empty large', { small, large: 0 }),
      step('small to large', { small: small - toLarge, large: large + toLarge }),
      step('large to small', { small: small + toSmall, large: large - toSmall }),
    ];
  },
};

/** Two processes need the same two locks. */
interface Locks {
  /** For each lock, the process that has this lock, or -1 if the lock is free. */
  readonly holders: readonly [number, number];
  /** For each process, whether it has finished. */
  readonly done: readonly [boolean, boolean];
}

function locks(orders: readonly [readonly [0 | 1, 0 | 1], readonly [0 | 1, 0 | 1]]): Model<Locks> {
  return {
    initial: [{ holders: [-1, -1], done: [false, false] }],
    key: ({ holders, done }) => [...holders, ...done].join(),
    steps: (state) => orders.flatMap((order, process) => locksOf(state, process, order)),
  };
}

function locksOf(state: Locks, process: number, order: readonly (0 | 1)[]): readonly Step<Locks>[] {
  const { holders, done } = state;
  if (done[process] === true) return [];
  const missing = order.find((lock) => holders[lock] !== process);
  if (missing === undefined) {
    const after = done.map((each, index) => each || index === process) as [boolean, boolean];
    return [step(`${process} is done`, { holders: free(holders, process), done: after })];
  }
  if (holders[missing] !== -1) return [];
  const taken = holders.map((holder, lock) => (lock === missing ? process : holder)) as [number, number];
  return [step(`${process} takes ${missing}`, { holders: taken, done })];
}

function free(holders: Locks['holders'], process: number): [number, number] {
  return holders.map((holder) => (holder === process ? -1 : holder)) as [number, number];
}

function step<S>(what: string, next: S, reliable = true): Step<S> {
  return { what, next, reliable };
}

function words<S>(finding: Finding<S>): readonly string[] {
  return finding.kind === 'nothing' ? [] : finding.story.steps.map(({ what }) => what);
}

/** Whether both processes have finished. */
function allDone({ done }: Locks): boolean {
  return done[0] && done[1];
}

describe('the state search of the model checker', () => {
  test('finds a forbidden state, and reports the shortest list of steps that leads to it', () => {
    const broken = ({ large }: Jugs) => (large === 4 ? 'four litres' : undefined);
    const { finding, depth } = explore(jugs, { broken }, noLimits);
    assert.equal(finding.kind, 'broken');
    assert.equal(finding.why, 'four litres');
    assert.deepEqual(words(finding), [
      'fill large',
      'large to small',
      'empty small',
      'large to small',
      'fill large',
      'large to small',
    ]);
    assert.equal(depth, 5);
  });

  test('visits every reachable state once, and counts the states', () => {
    const { finding, states, complete } = explore(jugs, never, noLimits);
    assert.equal(finding.kind, 'nothing');
    assert.equal(states, 16);
    assert.ok(complete);
  });

  test('reports an incomplete result when it hits the state or depth limit', () => {
    assert.equal(explore(jugs, never, { states: 5, depth: Infinity }).complete, false);
    const shallow = explore(jugs, never, { ...noLimits, depth: 3 });
    assert.equal(shallow.complete, false);
    assert.equal(shallow.depth, 3);
    assert.ok(explore(jugs, never, { ...noLimits, depth: 100 }).complete);
  });

  test('also checks the initial state', () => {
    const { finding } = explore(jugs, { broken: ({ small }) => (small === 0 ? 'dry' : undefined) }, noLimits);
    assert.equal(finding.kind, 'broken');
    assert.deepEqual(words(finding), []);
  });

  test('throws if replaying the same steps leads to a different state (a non-deterministic model)', () => {
    let calls = 0;
    const impure: Model<Jugs> = {
      ...jugs,
      steps: ({ small }) => [step('drifts', { small: small + 1, large: calls++ })],
    };
    assert.throws(
      () => explore(impure, { broken: ({ small }) => (small === 3 ? 'full' : undefined) }, noLimits),
      /different steps for the same state/,
    );
  });
});

describe('the search for states from which no goal can be reached (liveness)', () => {
  const shouldRecover = (state: Locks) => !allDone(state);
  const liveness = (model: Model<Locks>) => ({ shouldRecover, goal: allDone, recovery: model.steps });

  test('finds a deadlock, and reports the shortest list of steps that leads to it', () => {
    const model = locks([
      [0, 1],
      [1, 0],
    ]);
    const { finding } = explore(model, { ...never, liveness: liveness(model) }, noLimits);
    assert.equal(finding.kind, 'stuck');
    assert.deepEqual(words(finding), ['0 takes 0', '1 takes 1']);
  });

  test('finds nothing if there is no deadlock', () => {
    const model = locks([
      [0, 1],
      [0, 1],
    ]);
    const { finding } = explore(model, { ...never, liveness: liveness(model) }, noLimits);
    assert.equal(finding.kind, 'nothing');
  });

  /** A model that counts from 0 to `most`. It can also jump from 2 back to 0, but this step might never happen. */
  const counter = (most: number, isReliable: (from: number) => boolean): Model<{ readonly n: number }> => ({
    initial: [{ n: 0 }],
    key: ({ n }) => String(n),
    steps: ({ n }) => [
      ...(n < most ? [step('up', { n: n + 1 }, isReliable(n))] : []),
      ...(n === 2 ? [step('down', { n: 0 }, false)] : []),
    ],
  });

  test('a state counts as stuck if every way out needs a step that might never happen', () => {
    const model = counter(3, (n) => n !== 1);
    const goal = ({ n }: { readonly n: number }) => n === 3;
    const { finding } = explore(
      model,
      { ...never, liveness: { shouldRecover: () => true, goal, recovery: model.steps } },
      noLimits,
    );
    assert.equal(finding.kind, 'stuck');
    assert.deepEqual(words(finding), []);
  });

  test('a state is not stuck if a model with wider bounds can get from this state to a goal', () => {
    const goal = ({ n }: { readonly n: number }) => n === 5;
    const bounded = counter(3, () => true);
    const stuck = { shouldRecover: () => true, goal, recovery: bounded.steps };
    const free = { ...stuck, recovery: counter(5, () => true).steps };
    assert.equal(explore(bounded, { ...never, liveness: stuck }, noLimits).finding.kind, 'stuck');
    assert.equal(explore(bounded, { ...never, liveness: free }, noLimits).finding.kind, 'nothing');
  });

  test('a state does not have to lead to a goal if shouldRecover() returns false for this state', () => {
    const model = counter(3, () => true);
    const liveness = { shouldRecover: () => false, goal: () => false, recovery: model.steps };
    assert.equal(explore(model, { ...never, liveness }, noLimits).finding.kind, 'nothing');
  });
});
