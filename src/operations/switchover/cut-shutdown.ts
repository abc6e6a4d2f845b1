import type { Finding } from '../../domain/checks/finding.js';
import type { CutShutdown } from '../../domain/cluster/preparation.js';
import { stepFinding } from '../../domain/problems/switchover/steps.js';

/** After the checkpoints of a switchover, logged tables have fewer dirty pages, unless clients write in bulk. */
const MUCH = 64 * 2 ** 20;

/**
 * Says why the old primary was stopped without its checkpoint.
 * @param cut undefined if its pgcm does not know
 */
export function cutShutdownNotice(old: string, cut: CutShutdown | undefined, hasUnlogged: boolean): Finding {
  if (cut === undefined) return stepFinding('shutdown-cut', old);
  if (cut.during === 'exits') return stepFinding('shutdown-cut-in-exits', old);
  const values = { megabytes: Math.round(cut.written / 2 ** 20) };
  if (cut.written < MUCH) return stepFinding('shutdown-cut-by-slow-disk', old, values);
  return stepFinding(hasUnlogged ? 'shutdown-cut-by-unlogged' : 'shutdown-cut-by-writes', old, values);
}
