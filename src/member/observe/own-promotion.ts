import type { MemberReport } from '../../domain/cluster/coordination.js';
import type { Milliseconds } from '../../domain/time.js';
import { Latest } from '../../util/tasks/latest.js';
import { Listeners } from '../../util/tasks/listeners.js';

/**
 * A promotion of this member that its report in etcd does not show yet. Clients wait in that time, so the route and
 * the replication manager take the news from here.
 */
export class OwnPromotion {
  readonly happened = new Listeners();
  readonly #timeline = new Latest<number | undefined>(undefined);

  /** The timeline to which PostgreSQL was just promoted. The entitlement record may not confirm it yet. */
  get timeline(): number | undefined {
    return this.#timeline.value;
  }

  note(timeline: number): void {
    this.#timeline.set(timeline);
    this.happened.tell();
  }

  /** @param timeline what the control loop has found: 0 unless PostgreSQL runs as a primary */
  seePrimaryOf(timeline: number): void {
    if (timeline !== this.timeline) this.#forget();
  }

  /** From now on only the report counts, because it can also say that this primary hangs or gives up. */
  seeReport(own: Pick<MemberReport, 'primaryOf'> | undefined): void {
    if (own?.primaryOf === this.timeline) this.#forget();
  }

  /** Waits for a promotion, unless one has just happened. */
  async wait(ms: Milliseconds, signal: AbortSignal): Promise<'changed' | 'timed-out' | 'aborted'> {
    return this.timeline === undefined ? await this.#timeline.changed(ms, signal) : 'changed';
  }

  #forget(): void {
    if (this.timeline !== undefined) this.#timeline.set(undefined);
  }
}
