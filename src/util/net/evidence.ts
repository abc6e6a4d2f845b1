import type { Trial } from '../../domain/checks/rehearsal.js';
import type { Milliseconds } from '../../domain/time.js';
import { sleep } from '../time/deadline.js';

/** A server that restarts refuses connections for a moment. */
const CONFIRM_AFTER: Milliseconds = 300;

/** A server that is busy for this long without a break is of no more use than one that fails. */
const BUSY_LIMIT: Milliseconds = 120_000;

/** Turns single attempts into results that one lost packet or one busy moment cannot change. */
export class Evidence {
  readonly #known = new Map<string, { readonly trial: Trial; readonly busySince?: Milliseconds }>();

  /** @returns `busy` only if nothing is known about `key` */
  async of(
    key: string,
    attempt: () => Promise<Trial>,
    now: Milliseconds,
    signal: AbortSignal,
  ): Promise<Trial> {
    const before = this.#known.get(key);
    let trial = await attempt();
    if (trial.kind === 'failed' && before?.trial.kind !== 'failed') {
      await sleep(CONFIRM_AFTER, signal);
      trial = await attempt();
    }
    if (trial.kind !== 'busy') {
      this.#known.set(key, { trial });
      return trial;
    }
    const busySince = before?.busySince ?? now;
    const standing: Trial =
      now - busySince >= BUSY_LIMIT ? { ...trial, kind: 'failed' } : (before?.trial ?? trial);
    this.#known.set(key, { trial: standing, busySince });
    return standing;
  }

  /** Forgets every key but these. */
  keep(isKept: (key: string) => boolean): void {
    for (const key of this.#known.keys()) if (!isKept(key)) this.#known.delete(key);
  }
}
