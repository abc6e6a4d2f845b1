import type { UnloggedTables } from './checkup.js';
import { isLoss, type Finding } from './finding.js';

/** The PostgreSQL setting that lists the unlogged tables and sequences that any move may lose. */
export const ACCEPT_LOSS_SETTING = 'pgcm.accept_loss';

export const isRefusedLoss = (found: Finding): boolean => isLoss(found) && found.weight === 'forbids';

/** The kind of the history's entry about what a move has lost that nobody could refuse. */
export const LOSS_ENTRY = 'loss';

export const MOST_NAMES = 10;

/** The first names, and the number of the others. */
export function some(names: readonly string[], count: number): string {
  const shown = names.slice(0, MOST_NAMES);
  return `${shown.join(', ')}${count > shown.length ? `, and ${count - shown.length} more` : ''}`;
}

/** The new primary knows which unlogged relations exist, but not what they held. Undefined if there are none. */
export function describeFailoverLoss(
  primary: string,
  { names, count, sequences }: UnloggedTables,
): string | undefined {
  const parts = [
    ...(count === 0 ? [] : [`any rows of these unlogged tables are lost: ${some(names, count)}`]),
    ...(sequences === undefined
      ? []
      : [`these unlogged sequences start again: ${some(sequences.names, sequences.count)}`]),
  ];
  return parts.length === 0 ? undefined : `after the failover to ${primary}, ${parts.join('; ')}`;
}
