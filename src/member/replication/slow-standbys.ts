import { isMuchSlower } from '../../domain/checks/disk-health.js';
import type { MemberReport } from '../../domain/cluster/coordination.js';
import { MAX_PRIORITY, type SyncPolicy } from '../../domain/operations/spec.js';
import type { Milliseconds } from '../../domain/time.js';
import { UnfitStandbys } from './unfit-standbys.js';
import { ReplyDelays } from './reply-delays.js';

/** A standby gets its priority back when it has kept up for this long. Each exchange stalls commits for a moment. */
const PROBATION: Milliseconds = 300_000;

/** Ranks a much slower standby as if it had the lowest priority. So zones still come first. */
export class SlowStandbys {
  readonly replies = new ReplyDelays();
  readonly #suspects = new UnfitStandbys();
  readonly #slowAt = new Map<string, Milliseconds>();

  applyTo(policy: SyncPolicy, reports: readonly MemberReport[], now: Milliseconds): SyncPolicy {
    const wasSlow = (name: string): boolean => now - (this.#slowAt.get(name) ?? -Infinity) < PROBATION;
    const standbys = reports.filter(({ name, streams }) => streams && policy.rank(name) !== undefined);
    const suspects = standbys.filter(({ name, disks: own = [] }) =>
      standbys.some(
        ({ name: other, disks }) =>
          (disks !== undefined && isMuchSlower(own, disks, wasSlow(name))) ||
          this.replies.isMuchLater(name, other),
      ),
    );
    const slow = this.#suspects.lasting(
      suspects.map(({ name }) => name),
      now,
    );
    for (const name of slow) this.#slowAt.set(name, now);
    const rank = (name: string): number | undefined => {
      const own = policy.rank(name);
      if (own === undefined || !wasSlow(name)) return own;
      // See rankOf(). A standby on probation still comes before one that is slow now.
      const withoutPriority = Math.ceil(own / (MAX_PRIORITY + 1)) * (MAX_PRIORITY + 1);
      return slow.includes(name) ? withoutPriority : withoutPriority - 0.5;
    };
    return { ...policy, rank };
  }
}
