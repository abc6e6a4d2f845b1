import { IntList } from './int-list.js';
import { findStuck } from './liveness.js';

/**
 * One event in the modelled cluster. A `reliable` event, such as a restart of PostgreSQL, is guaranteed to happen
 * eventually. The model checker in this file uses only reliable events to decide whether the cluster can recover.
 */
export interface Step<S> {
  readonly what: string;
  readonly next: S;
  readonly reliable: boolean;
}

/**
 * The state machine to explore. Its functions must be pure: the same state always has the same steps. States with the
 * same key are treated as equal.
 */
export interface Model<S extends object> {
  readonly initial: readonly S[];
  readonly steps: (state: S) => readonly Step<S>[];
  readonly key: (state: S) => string;
}

export interface Safety<S> {
  /** Returns the reason why this state must never occur, or undefined if the state is allowed. */
  readonly broken: (state: S) => string | undefined;
}

/**
 * Describes a liveness check. The check looks at every state for which `shouldRecover` is true. From each of these
 * states, reliable steps alone must be able to reach a `goal` state.
 */
export interface Liveness<S> {
  readonly shouldRecover: (state: S) => boolean;
  readonly goal: (state: S) => boolean;
  /**
   * Like Model.steps, but with the bounds of the model relaxed, for example to allow more PostgreSQL timelines. A state
   * may look stuck merely because of the bounds. So a state is reported as stuck only if it cannot reach a `goal`
   * state with the relaxed bounds either.
   */
  readonly recovery: (state: S) => readonly Step<S>[];
}

export interface Limits {
  readonly states: number;
  readonly depth: number;
}

export interface Story<S> {
  readonly start: S;
  readonly steps: readonly Step<S>[];
}

export type Finding<S> =
  | { readonly kind: 'nothing' }
  | { readonly kind: 'broken'; readonly why: string; readonly story: Story<S> }
  | { readonly kind: 'stuck'; readonly story: Story<S> };

export interface Exploration<S> {
  readonly finding: Finding<S>;
  readonly states: number;
  readonly steps: number;
  readonly depth: number;
  /** False if the search stopped at the limit for states or depth. */
  readonly complete: boolean;
}

/**
 * Searches the model for a state that is forbidden, or from which the cluster cannot recover (a stuck state). The
 * search is breadth-first, so it reports the shortest path to that state.
 */
export function explore<S extends object>(
  model: Model<S>,
  properties: Safety<S> & { readonly liveness?: Liveness<S> },
  limits: Limits,
): Exploration<S> {
  const search = new Search(model, properties.liveness !== undefined);
  const broken = search.run(properties, limits);
  const finding = broken ?? stuck(search, model, properties.liveness) ?? { kind: 'nothing' };
  return { finding, ...search.size() };
}

function stuck<S extends object>(
  search: Search<S>,
  model: Model<S>,
  liveness: Liveness<S> | undefined,
): Finding<S> | undefined {
  // Skip this check if a limit has stopped the search. Some states would look stuck merely because their successors
  // were never explored.
  if (liveness === undefined || !search.size().complete) return undefined;
  const index = findStuck(search.all, search.reliable, liveness, model.key);
  return index === undefined ? undefined : { kind: 'stuck', story: search.storyTo(index) };
}

class Search<S extends object> {
  /** All states, indexed by state number. To save memory, this list stays empty if there is no liveness check. */
  readonly all: S[] = [];
  /** Reliable steps, as pairs of state numbers: from, to, from, to... */
  readonly reliable = new IntList();
  private readonly numbers = new Map<string, number>();
  private readonly parents = new IntList();
  private readonly model: Model<S>;
  private readonly keep: boolean;
  private taken = 0;
  private depth = 0;
  private complete = true;

  constructor(model: Model<S>, keep: boolean) {
    this.model = model;
    this.keep = keep;
  }

  size() {
    return { states: this.numbers.size, steps: this.taken, depth: this.depth, complete: this.complete };
  }

  run({ broken }: Safety<S>, limits: Limits): Finding<S> | undefined {
    let layer: { readonly state: S; readonly number: number }[] = [];
    for (const state of this.model.initial) {
      const number = this.add(state, -1);
      if (!number.isNew) continue;
      const why = broken(state);
      if (why !== undefined) return { kind: 'broken', why, story: this.storyTo(number.value) };
      layer.push({ state, number: number.value });
    }
    for (; layer.length > 0; this.depth++) {
      if (this.depth === limits.depth) {
        this.complete = false;
        return undefined;
      }
      const following: typeof layer = [];
      for (const { state, number } of layer) {
        for (const step of this.model.steps(state)) {
          this.taken++;
          const reached = this.add(step.next, number);
          if (this.keep && step.reliable) this.reliable.push(number, reached.value);
          if (!reached.isNew) continue;
          const why = broken(step.next);
          if (why !== undefined) return { kind: 'broken', why, story: this.storyTo(reached.value) };
          following.push({ state: step.next, number: reached.value });
        }
        if (this.numbers.size > limits.states) {
          this.complete = false;
          return undefined;
        }
      }
      layer = following;
    }
    return undefined;
  }

  /** Reconstructs the steps that lead to a state, by following `parents` back to an initial state. */
  storyTo(number: number): Story<S> {
    const numbers: number[] = [];
    for (let at = number; at !== -1; at = this.parents.at(at)) numbers.unshift(at);
    const start = this.model.initial.find((state) => this.numberOf(state) === numbers[0]);
    if (start === undefined)
      throw new Error('cannot reconstruct the steps, because they do not begin in an initial state');
    const steps: Step<S>[] = [];
    let state = start;
    for (const wanted of numbers.slice(1)) {
      const step = this.model.steps(state).find(({ next }) => this.numberOf(next) === wanted);
      if (step === undefined)
        throw new Error(
          'cannot reconstruct the steps, because Model.steps returned different steps for the same state',
        );
      steps.push(step);
      state = step.next;
    }
    return { start, steps };
  }

  private numberOf(state: S): number | undefined {
    return this.numbers.get(this.model.key(state));
  }

  private add(state: S, parent: number): { readonly value: number; readonly isNew: boolean } {
    const key = this.model.key(state);
    const known = this.numbers.get(key);
    if (known !== undefined) return { value: known, isNew: false };
    const value = this.numbers.size;
    this.numbers.set(key, value);
    this.parents.push(parent);
    if (this.keep) this.all.push(state);
    return { value, isNew: true };
  }
}
