import { heartbeatsIn } from '../../adapters/pgbackrest/heartbeats.js';
import type { Problem } from '../../domain/problems/problem.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import type { FollowerReport } from './files.js';
import { ofFollower } from '../../domain/problems/operations/backups.js';

export const MAX_SILENCE: Milliseconds = 2 * 60_000;
const MAX_UNKNOWN: Milliseconds = 60_000;

export type Observed = Omit<FollowerReport, 'at' | 'problems'> & { readonly problems: Problem[] };

/** Adds a problem to a follower's report if its lag or its loss stays unknown. */
export class Unknowns {
  readonly #lag = new Unchanged();
  readonly #positions = new Unchanged();

  checkLag(seen: Observed, logFile: string): void {
    if (seen.behind !== undefined || seen.problems.length > 0) this.#lag.forget();
    else if (this.#lag.spanOf('') > MAX_UNKNOWN)
      seen.problems.push(ofFollower('follower-lag-unknown', [], { logFile }));
  }

  checkLoss(seen: Observed, signs: string): void {
    const beats = heartbeatsIn(signs);
    // A silent source is reported as such.
    if (beats.length === 0 || (seen.silence?.span ?? 0) > MAX_SILENCE) this.#positions.forget();
    const untold = this.#positions.spanOf(beats.flatMap(({ written, beat }) => (written ? beat : [])).join());
    if (untold <= MAX_SILENCE) return;
    seen.unarchived = undefined;
    seen.problems.push(ofFollower('follower-loss-unknown', [], { span: untold }));
  }
}

/** Tells for how long a value has been the same. */
export class Unchanged {
  #last: { readonly value: string; readonly since: Milliseconds } | undefined;

  spanOf(value: string): Milliseconds {
    if (this.#last?.value !== value) this.#last = { value, since: monotonic() };
    return monotonic() - this.#last.since;
  }

  forget(): void {
    this.#last = undefined;
  }
}
