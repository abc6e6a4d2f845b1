import type { WrittenWal } from '../../adapters/pgbackrest/heartbeats.js';
import { formatPosition, parsePosition } from '../../domain/replication/wal-position.js';
import type { FollowerReport } from './files.js';

/** Compares how far the source says it has written with the end of its archive. A takeover would lose the difference. */
export function unarchivedWal(
  written: readonly WrittenWal[],
  archived: WrittenWal & { readonly segmentSize: number },
  before: FollowerReport['awaited'],
  now: number,
): Pick<FollowerReport, 'unarchived' | 'awaited'> {
  // A lost host leaves its last heartbeat, with WAL that a failover, a restore or an upgrade may have left behind.
  const own = written.filter(({ system }) => system === archived.system);
  const timeline = Math.max(archived.timeline, ...own.map((one) => one.timeline));
  const sizes = own.flatMap((one) =>
    one.timeline === timeline ? Number(one.position - archived.position) : [],
  );
  const unarchived = sizes.length === 0 ? undefined : Math.max(0, ...sizes);
  const isStillAwaited =
    before !== undefined &&
    before.timeline >= archived.timeline &&
    (parsePosition(before.position) ?? 0n) > archived.position;
  if (isStillAwaited) return { unarchived, awaited: before };
  // The segment that is being written is not due yet.
  const due = Math.floor((unarchived ?? 0) / archived.segmentSize) * archived.segmentSize;
  const position = formatPosition(archived.position + BigInt(due));
  return { unarchived, awaited: due === 0 ? undefined : { timeline, position, since: now } };
}
