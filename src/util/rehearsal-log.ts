import { events } from '../domain/events.js';
import type { Log } from '../domain/log.js';
import { isSameFailure, type Failure } from '../domain/checks/rehearsal.js';

/** Logs each failure when it begins, and when it ends. */
export function logRehearsal(before: readonly Failure[], now: readonly Failure[], log: Log): void {
  const without = (all: readonly Failure[], others: readonly Failure[]): readonly Failure[] =>
    all.filter((one) => !others.some((other) => isSameFailure(one, other) && one.member === other.member));
  for (const { why: error, ...what } of without(now, before))
    log.warn(
      events.rehearsalFailed,
      { ...what, error },
      'something that a failover needs does not work. Run: pgcm status',
    );
  for (const { part, member, about } of without(before, now))
    log.info(events.rehearsalPassed, { part, member, about });
}
