import type { Comparison, WalFetch } from '../../domain/server.js';
import type { Milliseconds } from '../../domain/time.js';
import { formatPosition } from '../../domain/replication/wal-position.js';
import { monotonic } from '../../util/time/clock.js';
import { formatDuration } from '../../domain/spans.js';

const PATIENCE: Milliseconds = 60_000;

/** Comparisons follow each other within seconds. After a longer gap, PostgreSQL may not have run in between. */
const LONGEST_GAP: Milliseconds = 20_000;

/** After a restart, as when a copy has found no room, the archive gets at least this long again. It may be back. */
const NEW_CHANCE: Milliseconds = 10_000;

/**
 * A standby may find WAL in the archive that the primary has removed. If the archive lacks it
 * too, the standby would wait for ever. This class ends that wait.
 */
export class ArchiveWait {
  #stall:
    | { readonly position: bigint; readonly since: Milliseconds; readonly seenAt: Milliseconds }
    | undefined;

  #wasDown = false;
  #isFetching = false;
  #lastFetch: WalFetch | 'failed' = 'none';

  /** A slow archive is not a dead one. So no verdict is given during a fetch, unless the one before it has failed. */
  async during(fetch: Promise<WalFetch>): Promise<WalFetch> {
    this.#isFetching = true;
    this.#lastFetch = await fetch.catch(() => 'failed' as const);
    this.#isFetching = false;
    if (this.#lastFetch === 'fetched') this.#stall = undefined;
    return fetch;
  }

  /** Call this when PostgreSQL is down, because its data may be replaced. */
  forget(): void {
    this.#lastFetch = 'none';
    this.#wasDown = true;
  }

  /** Takes each comparison in turn. Asks for a copy once the standby has lacked the same WAL for too long. */
  judge(comparison: Comparison): Comparison {
    if (comparison.kind !== 'unknown' || comparison.lacksWalAfter === undefined) return comparison;
    const { lacksWalAfter: position, isReplaying = false } = comparison;
    if (this.#lastFetch === 'foreign') {
      const why = `the local WAL before ${formatPosition(position)} is not the same as in the archive`;
      return { kind: 'differs', why, needsCopy: true };
    }
    const [now, last] = [monotonic(), this.#stall];
    const began = last?.position === position && now - last.seenAt < LONGEST_GAP ? last.since : now;
    const since = this.#wasDown ? Math.max(began, now - PATIENCE + NEW_CHANCE) : began;
    this.#wasDown = false;
    this.#stall = { position, since, seenAt: now };
    if (now - since < PATIENCE || isReplaying || (this.#isFetching && this.#lastFetch !== 'failed'))
      return comparison;
    const why =
      `the primary has removed the WAL that follows ${formatPosition(position)}, ` +
      `and the archive has not supplied it within ${formatDuration(PATIENCE)}`;
    return { kind: 'differs', why, needsCopy: true, lacksWalAfter: position };
  }
}
