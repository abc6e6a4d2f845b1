import { heartbeatsIn } from '../../adapters/pgbackrest/heartbeats.js';
import { formatAge } from '../../domain/spans.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import type { FollowerReport } from './files.js';

export const MAX_SILENCE: Milliseconds = 2 * 60_000;
const MAX_UNKNOWN: Milliseconds = 60_000;

export type Observed = Omit<FollowerReport, 'at'>;

/** Adds a problem to a follower's report if its lag or its loss stays unknown. */
export class Unknowns {
  readonly #lag = new Unchanged();
  readonly #positions = new Unchanged();

  checkLag(seen: Observed, logFile: string): void {
    if (seen.behind !== undefined || seen.problems.length > 0) this.#lag.forget();
    else if (this.#lag.spanOf('') > MAX_UNKNOWN)
      seen.problems.push(`it is unknown how far the replay is behind. See ${logFile}`);
  }

  checkLoss(seen: Observed, signs: string): void {
    const beats = heartbeatsIn(signs);
    // A source with release 0.4.0 never tells a position, and a silent one is reported as such.
    if (beats.length === 0 || (seen.silence?.span ?? 0) > MAX_SILENCE) this.#positions.forget();
    const untold = this.#positions.spanOf(beats.flatMap(({ written, beat }) => (written ? beat : [])).join());
    if (untold <= MAX_SILENCE) return;
    seen.unarchived = undefined;
    seen.problems.push(
      `it is unknown what a takeover would lose, because no member of the source has told its WAL position for ${formatAge(untold)}. On the source, run: pgcm status`,
    );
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
