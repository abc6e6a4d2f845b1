import type { Comparison } from '../../domain/server.js';
import type { Milliseconds } from '../../domain/time.js';
import { formatPosition } from '../../domain/replication/wal-position.js';
import { monotonic } from '../../util/time/clock.js';
import { formatDuration } from '../../domain/spans.js';

const PATIENCE: Milliseconds = 60_000;

/** Comparisons follow each other within seconds. After a longer gap, PostgreSQL may not have run in between. */
const LONGEST_GAP: Milliseconds = 20_000;

/**
 * A standby with a restore_command may find WAL in the archive that the primary has removed. If the archive lacks it
 * too, the standby would wait for ever. This class ends that wait.
 */
export class ArchiveWait {
  #stall:
    | { readonly position: bigint; readonly since: Milliseconds; readonly seenAt: Milliseconds }
    | undefined;

  /** Takes each comparison in turn. Asks for a copy once the standby has lacked the same WAL for too long. */
  judge(comparison: Comparison): Comparison {
    const position = comparison.kind === 'unknown' ? comparison.lacksWalAfter : undefined;
    if (position === undefined) return comparison;
    const [now, last] = [monotonic(), this.#stall];
    const since = last?.position === position && now - last.seenAt < LONGEST_GAP ? last.since : now;
    this.#stall = { position, since, seenAt: now };
    if (now - since < PATIENCE) return comparison;
    const why =
      `the primary has removed the WAL that follows ${formatPosition(position)}, ` +
      `and the archive has not supplied it within ${formatDuration(PATIENCE)}`;
    return { kind: 'differs', why, needsCopy: true };
  }
}
