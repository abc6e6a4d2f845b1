import type { MemberReport } from '../../domain/cluster/coordination.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from './clock.js';

/** Notes when the work of each member has last advanced. The clocks of hosts differ, so reports carry no such time. */
export class Advances {
  readonly #last = new Map<string, { readonly progress: string; readonly at: Milliseconds }>();

  /** @returns the time since then, for each member that has ever reported progress */
  see(reports: readonly Pick<MemberReport, 'name' | 'progress'>[]): ReadonlyMap<string, Milliseconds> {
    const now = monotonic();
    for (const { name, progress } of reports) {
      if (progress !== undefined && progress !== this.#last.get(name)?.progress)
        this.#last.set(name, { progress, at: now });
    }
    return new Map([...this.#last].map(([name, { at }]) => [name, now - at]));
  }
}
