import type { ControlFile } from '../../../domain/postgres.js';

/** The role in which the server has shut down cleanly. Undefined if it runs, or has crashed. */
export const shutDownAs = ({ state }: ControlFile): 'primary' | 'standby' | undefined =>
  state === 'shut down' ? 'primary' : state === 'shut down in recovery' ? 'standby' : undefined;

/** The timelines in a history file that a promotion has ended, and not a restore to a target. */
export const endedByPromotion = (history: string): readonly number[] =>
  [...history.matchAll(/^\s*(\d+)\s.*no recovery target specified$/gm)].map(([, one]) => Number(one));
