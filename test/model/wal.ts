/**
 * The model's representation of a member's write-ahead log: a string with one character per WAL record.
 * - A letter is a commit.
 * - A digit starts a timeline. For example, `2` starts timeline 2.
 * - `.` is a shutdown checkpoint.
 *
 * PostgreSQL compares two logs only by position and timeline number, so it can mistake different logs for equal ones.
 * In the model, each commit has its own letter. So the model can check whether two logs really contain the same
 * commits.
 */
export type Wal = string;

export const shutdownCheckpoint = '.';

/** A set of commits, as a bit mask. Bit 0 is commit `a`, bit 1 is commit `b`, and so on. */
export type Commits = number;

const firstLetter = 'a'.charCodeAt(0);

export function letterOf(commit: number): string {
  return String.fromCharCode(firstLetter + commit);
}

export function lettersOf(commits: Commits): string {
  let letters = '';
  for (let commit = 0; commits >> commit > 0; commit++) {
    if (((commits >> commit) & 1) === 1) letters += letterOf(commit);
  }
  return letters;
}

export function commitsIn(wal: Wal, end = wal.length): Commits {
  let commits = 0;
  for (let at = 0; at < end; at++) {
    const code = wal.charCodeAt(at);
    if (code >= firstLetter) commits |= 1 << (code - firstLetter);
  }
  return commits;
}

/** A timeline and the position where it starts. */
interface TimelineStart {
  readonly timeline: number;
  readonly begin: number;
}

/** All timelines in the log. Unlike the history file of PostgreSQL, this list also contains the current timeline. */
function history(wal: Wal): readonly TimelineStart[] {
  const starts: TimelineStart[] = [{ timeline: 1, begin: 0 }];
  for (let at = 0; at < wal.length; at++) {
    const digit = wal.charCodeAt(at) - 48;
    if (digit >= 1 && digit <= 9) starts.push({ timeline: digit, begin: at });
  }
  return starts;
}

export function timelineOf(wal: Wal): number {
  return history(wal).at(-1)?.timeline ?? 1;
}

/**
 * Whether a server with the log `source` can stream to a standby with the log `wal`. Like PostgreSQL, this function
 * compares only timeline numbers and positions. The standby's timeline must be in the source's history. Also, the
 * standby must not be past the point where that timeline ends on the source.
 */
export function canStream(wal: Wal, source: Wal): boolean {
  const starts = history(source);
  const own = starts.findIndex(({ timeline }) => timeline === timelineOf(wal));
  return own !== -1 && wal.length <= (starts[own + 1]?.begin ?? source.length);
}

/**
 * Whether a diverged standby can connect to `source` for a moment. This happens if the source knows the standby's
 * timeline. The walsender then sends the rest of that timeline and exits.
 */
export function connectsBriefly(wal: Wal, source: Wal): boolean {
  const starts = history(source);
  const own = starts.findIndex(({ timeline }) => timeline === timelineOf(wal));
  return own !== -1 && wal.length > (starts[own + 1]?.begin ?? Infinity);
}

/**
 * The log of `target` after pg_rewind. Like pg_rewind, this function assumes that two timelines with the same number
 * are identical.
 */
export function rewound(target: Wal, source: Wal): Wal {
  if (timelineOf(target) === timelineOf(source)) return target;
  const [mine, its] = [history(target), history(source)];
  let common = 0;
  while (sameStart(mine[common + 1], its[common + 1])) common++;
  const end = (starts: readonly TimelineStart[], wal: Wal) => starts[common + 1]?.begin ?? wal.length;
  return target.length <= Math.min(end(mine, target), end(its, source)) ? target : source;
}

function sameStart(one: TimelineStart | undefined, other: TimelineStart | undefined): boolean {
  if (one === undefined || other === undefined) return false;
  return one.timeline === other.timeline && one.begin === other.begin;
}
