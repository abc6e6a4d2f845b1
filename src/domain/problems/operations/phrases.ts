import type { ForeignText, Problem } from '../problem.js';

/** What the sections in this directory share. */

export type Why = { why: Problem | ForeignText };
export type PendingSettings = { pending: readonly string[] };

/** The members that lack the newest settings, by the reason. */
export type Lacking = Record<'absent' | 'occupied' | 'inMaintenance' | 'reserve', readonly string[]>;

export const STATUS = 'See: pgcm status';

export const SWITCHOVER_EFFECT =
  'Clients wait for a moment, and a session that cannot be carried must reconnect once';

export const listed = (names: readonly string[]): string => names.join(', ');

/** Joins the parts that apply. */
export const sentences = (...parts: readonly (string | false | undefined)[]): string =>
  parts.filter(Boolean).join('. ');

export const restartAdvice = ({ pending }: PendingSettings): string | false =>
  pending.length > 0 && `A restart is needed for ${listed(pending)}. Run: pgcm restart --pending`;

/** Empty if all members have the settings. */
export const whoLacks = ({ absent, occupied, inMaintenance, reserve }: Lacking, what: string): string =>
  sentences(
    absent.length > 0 && `${listed(absent)} gets ${what} when its pgcm supervise is back`,
    occupied.length > 0 && `${listed(occupied)} gets ${what} as soon as it can`,
    ...inMaintenance.map(
      (name) => `${name} is in maintenance, and gets ${what} after: pgcm maintenance off ${name}`,
    ),
    ...reserve.map((name) => `${name} keeps the old version, and gets ${what} after: pgcm upgrade --finish`),
  );
