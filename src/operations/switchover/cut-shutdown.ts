import { notice, type Finding } from '../../domain/checks/finding.js';
import type { CutShutdown } from '../../domain/cluster/preparation.js';

/** After the checkpoints of a switchover, logged tables have fewer dirty pages, unless clients write in bulk. */
const MUCH = 64 * 2 ** 20;

const RAISE = 'raise handover-timeout';

/**
 * Says why the old primary was stopped without its checkpoint.
 * @param cut undefined if its pgcm does not know, or belongs to an earlier release
 */
export function cutShutdownNotice(old: string, cut: CutShutdown | undefined, hasUnlogged: boolean): Finding {
  const [why, wayOut] = causeOf(cut, hasUnlogged);
  const text = `this member did not shut down within handover-timeout${why}, so it was stopped immediately. No commit is lost, but members may have needed a repair`;
  return notice('forced-handover', old, text, wayOut);
}

function causeOf(cut: CutShutdown | undefined, hasUnlogged: boolean): readonly [string, string] {
  if (cut === undefined) return ['', `see its PostgreSQL log, and if it was just slow, ${RAISE}`];
  if (cut.during === 'exits')
    return [
      ', because PostgreSQL waited for its processes to exit',
      `backends that have touched many buffers exit slowly. Close the connections that do not use the pooled endpoint first, give PostgreSQL huge pages, or ${RAISE}`,
    ];
  const size = `${Math.round(cut.written / 2 ** 20)} MB`;
  if (cut.written < MUCH)
    return [`, because its last checkpoint was slow: it wrote only ${size}`, `check its disk, or ${RAISE}`];
  const why = `, because its last checkpoint had more than ${size} to write`;
  return hasUnlogged
    ? [
        `${why}. Only that checkpoint writes the pages of unlogged tables`,
        'a switchover empties unlogged tables anyway, so TRUNCATE the large ones first',
      ]
    : [why, `choose a time with fewer writes, or ${RAISE}`];
}
