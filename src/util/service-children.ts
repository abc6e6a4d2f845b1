import { writeFileSync } from 'node:fs';
import { getPriority, setPriority } from 'node:os';
import { env } from 'node:process';

/** pgcm's units raise its priority, so that it answers on an overloaded host. Its children must not compete with that. */
export function resetPriority(pid: number | undefined): void {
  try {
    if (pid !== undefined && getPriority() < 0) setPriority(pid, 0);
  } catch {
    // It has exited, or the unit forbids the call.
  }
}

/**
 * Takes pgcm's priority and its protection from the OOM killer away from a child. A service with that protection sets
 * PG_OOM_ADJUST_FILE, with which the children of the postmaster give it up by themselves.
 */
export function makeOrdinary(pid: number | undefined): void {
  resetPriority(pid);
  if (pid === undefined || env['PG_OOM_ADJUST_FILE'] === undefined) return;
  try {
    writeFileSync(`/proc/${pid}/oom_score_adj`, '0');
  } catch {
    // It has exited.
  }
}
