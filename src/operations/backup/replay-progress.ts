import { beginOf } from '../../adapters/postgres/wal/wal-segment.js';
import type { OnProgress } from '../../util/tasks/progress.js';
import { withHeartbeat } from '../../util/time/heartbeat.js';
import { lastReplayedRecord, restoredSegments } from '../../adapters/postgres/output/replay-log.js';

/** The WAL that a restored server replays. */
export interface ReplaySpan {
  readonly segmentSize: number;
  /** Undefined if only the replay can find its target, such as a time. */
  readonly end: bigint | undefined;
}

/** Shows the progress of `replay`, from the log of a server that gets its WAL from the archive. */
export async function showingReplay<T>(
  log: () => Promise<string>,
  { segmentSize, end }: ReplaySpan,
  onProgress: OnProgress,
  replay: Promise<T>,
): Promise<T> {
  let [start, isOver]: [bigint | undefined, boolean] = [undefined, false];
  const see = (text: string): void => {
    if (isOver) return;
    if (lastReplayedRecord(text) !== undefined) {
      onProgress('writing the replayed data');
      return;
    }
    const names = restoredSegments(text);
    const [first, last] = [names[0], names.at(-1)];
    if (first === undefined || last === undefined) return;
    start ??= beginOf(first, segmentSize);
    const done = Math.max(0, Number(beginOf(last, segmentSize) - start));
    onProgress('replaying the WAL', { done, total: end === undefined ? undefined : Number(end - start) });
  };
  try {
    // The server may not have a log yet.
    return await withHeartbeat(() => void log().then(see, () => undefined), replay);
  } finally {
    isOver = true;
  }
}
