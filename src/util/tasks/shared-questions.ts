import { abortError, untilAborted } from '../time/deadline.js';

interface Round {
  readonly answer: Promise<unknown>;
  readonly over: AbortController;
  waiting: number;
}

/**
 * Lets concurrent callers share the answer to an expensive request (a "question"). The work for one question never runs
 * twice at the same time. A caller never joins a run that has already begun, because that run may have read its data
 * before the caller asked. Instead, all callers that arrive during a run share the answer of the next run.
 */
export class SharedQuestions {
  /** For each question, the run that has not begun yet. */
  readonly #next = new Map<string, Round>();
  /** For each question, a promise that resolves when the most recently scheduled run has ended. */
  readonly #last = new Map<string, Promise<unknown>>();

  /**
   * `what` is the name of the question. Aborting `signal` ends only this caller's wait. The work itself is aborted once
   * all callers have given up.
   */
  async ask<T>(what: string, signal: AbortSignal, work: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const round = this.#next.get(what) ?? this.#plan(what, work);
    round.waiting += 1;
    const gaveUp = untilAborted(signal).then(() => Promise.reject(abortError(signal, what)));
    try {
      return (await Promise.race([round.answer, gaveUp])) as T;
    } finally {
      round.waiting -= 1;
      if (round.waiting === 0) {
        round.over.abort();
        // This run is now aborted, so later callers must not join it.
        if (this.#next.get(what) === round) this.#next.delete(what);
      }
    }
  }

  #plan(what: string, work: (signal: AbortSignal) => Promise<unknown>): Round {
    const over = new AbortController();
    const answer = (this.#last.get(what) ?? Promise.resolve()).then(() => {
      over.signal.throwIfAborted();
      this.#next.delete(what);
      return work(over.signal);
    });
    const round = { answer, over, waiting: 0 };
    this.#next.set(what, round);
    this.#last.set(
      what,
      answer.catch(() => undefined),
    );
    return round;
  }
}
