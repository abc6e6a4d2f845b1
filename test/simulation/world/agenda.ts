import type { Process } from './world.js';

/** An event that is still to come. It also stands in for the result of setTimeout. */
export class Timer {
  readonly process: Process;
  /** Undefined once the timer is cancelled. */
  work: (() => void) | undefined;
  at = 0;
  order = 0;

  constructor(process: Process, work: () => void) {
    this.process = process;
    this.work = work;
  }

  cancel(): void {
    this.work = undefined;
  }

  unref(): this {
    return this;
  }
}

const isBefore = (one: Timer, other: Timer): boolean =>
  one.at < other.at || (one.at === other.at && one.order < other.order);

/** The timers of all processes, in a binary heap. Timers for the same instant fire in the order of their creation. */
export class Agenda {
  readonly #heap: Timer[] = [];
  #added = 0;

  add(timer: Timer, at: number): Timer {
    timer.at = at;
    timer.order = this.#added += 1;
    const heap = this.#heap;
    let place = heap.length;
    while (place > 0) {
      const parent = heap[(place - 1) >> 1];
      if (parent === undefined || isBefore(parent, timer)) break;
      heap[place] = parent;
      place = (place - 1) >> 1;
    }
    heap[place] = timer;
    return timer;
  }

  next(): Timer | undefined {
    for (;;) {
      const timer = this.#pop();
      if (timer === undefined || (timer.work !== undefined && timer.process.state !== 'dead')) return timer;
    }
  }

  #pop(): Timer | undefined {
    const heap = this.#heap;
    const [first, last] = [heap[0], heap.pop()];
    if (last === undefined || last === first) return first;
    let place = 0;
    for (;;) {
      const [left, right] = [heap[2 * place + 1], heap[2 * place + 2]];
      const child = left !== undefined && right !== undefined && isBefore(right, left) ? right : left;
      if (child === undefined || isBefore(last, child)) break;
      heap[place] = child;
      place = 2 * place + (child === left ? 1 : 2);
    }
    heap[place] = last;
    return first;
  }
}
