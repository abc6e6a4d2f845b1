import type { FailoverRun } from '../acceptance/failover-run.js';
import type { Arena, Roles } from './arena.js';
import type { FaultCase } from './cases.js';
import type { Marks } from './evidence.js';
import type { ExpectedStatus } from './expectations.js';
import type { Load } from './load.js';

/**
 * The state of the running test case, which kills or freezes one process during a switchover. All times come from
 * machineClock().
 */
export interface CaseState {
  readonly arena: Arena;
  readonly faultCase: FaultCase;
  readonly roles: Roles;
  readonly load: Load;
  readonly run: FailoverRun;
  readonly startedAt: number;
  readonly marks: Marks;
  faultAt: number;
  /**
   * The time at which the test resumed the frozen process. If the test killed the process instead, this is the time of
   * the kill.
   */
  backAt: number;
  status: ExpectedStatus | undefined;
}

export type Check = readonly [what: string, check: (state: CaseState) => Promise<void> | void];

/** Runs all checks, even if one fails, because the full set of results makes a failure easier to diagnose. */
export async function runChecks(
  violations: string[],
  state: CaseState,
  checks: readonly Check[],
): Promise<void> {
  for (const [what, check] of checks) {
    try {
      await check(state);
    } catch (error) {
      violations.push(
        `the check '${what}' failed: ${error instanceof Error ? error.message : String(error)}`,
      );
    }
  }
}

/**
 * Measures, for each PgBouncer, the longest time in which none of its clients got an answer. Returns the maximum. If
 * the test froze a PgBouncer, the measurement for that PgBouncer starts at the end of the freeze.
 */
export function longestSilence({ load, faultCase, backAt }: CaseState): number {
  const silences = load.targets.map(({ name }) => {
    const frozen = faultCase.victim === 'bouncer-app' && name === 'app01' && faultCase.signal === 'SIGSTOP';
    return load.longestSilence(name, frozen ? Math.max(load.startedAt, backAt) : load.startedAt);
  });
  return Math.max(...silences);
}
