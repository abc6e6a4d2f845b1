/** What docs/high-availability.md allows after a crash. Any other wait, loss or need of a human is a failure. */
import { absentOf, damagedOf, dies, hasShortBacklog, type Role, type Row } from './table.js';

/** The seconds for a restart and a promotion on a busy machine. Each wait below is longer, so a needless one shows. */
const WORK = 20;

/** For how many seconds a replay goes on lagging, unless clients can write earlier. */
export const LAG = 22;

/** An entitled member is away, and the other one cannot know that it still has all its WAL. */
function promotesUnproven(row: Row): boolean {
  if (absentOf(row) === undefined) return false;
  const other = absentOf(row) === 'primary' ? 'sync' : 'primary';
  return dies(row, other);
}

/** The only successor has kept running, and so knows that it lacks commits. Nobody leads until the primary is back. */
export const knowsOfLoss = (row: Row): boolean =>
  absentOf(row) === 'primary' && damagedOf(row) === 'sync' && !dies(row, 'sync');

function needsReplay(row: Row): boolean {
  if (row.replay === 'prompt') return false;
  const needsSuccessor = absentOf(row) === 'primary' || damagedOf(row) === 'primary';
  // PostgreSQL connects to a primary only after it has replayed its own WAL.
  const keepsStream = !dies(row, 'primary') && row.members === 3;
  return needsSuccessor || hasShortBacklog(row) || (row.mode === 'strict' && !keepsStream);
}

interface Wait {
  readonly reason: string;
  readonly seconds: number;
  readonly applies: (row: Row) => boolean;
}

const WAITS: readonly Wait[] = [
  { reason: 'an absent entitled member', seconds: 30, applies: promotesUnproven },
  { reason: 'the replay of a needed standby', seconds: LAG, applies: needsReplay },
];

export const waitsOf = (row: Row): readonly Wait[] => WAITS.filter(({ applies }) => applies(row));

/** The seconds until clients must write again. With `strict` and no standby, there must be a primary by then. */
export const longestOutage = (row: Row): number =>
  waitsOf(row).reduce((sum, { seconds }) => sum + seconds, WORK);

/** Whether the only entitled member with a sound disk is away. The primary may then lack what no other member has. */
export const lacksWitness = (row: Row): boolean =>
  new Set([absentOf(row), damagedOf(row)].filter((role) => role === 'primary' || role === 'sync')).size === 2;

/** Whether this member may keep commits that the primary lacks, and wait for `pgcm rejoin`. */
export const mayKeepCommits = (row: Row, role: Role): boolean =>
  role === damagedOf(row) || (role === absentOf(row) && promotesUnproven(row));
