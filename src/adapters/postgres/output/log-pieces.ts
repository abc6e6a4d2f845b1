/**
 * Splits PostgreSQL's text log into its messages. PostgreSQL does not escape the names in log_line_prefix, and a client
 * chooses them, even one that cannot log in. So they can look like the end of the prefix, or like further lines.
 */

/** For a new cluster. Only the lines of a client's backend have the part after %q. */
export const LOG_LINE_PREFIX = '%m [%p] %quser=%u,db=%d,app=%a ';

export interface LogPiece {
  readonly text: string;
  /** `unclear`: a client, whose names or message leave open where the prefix ends. */
  readonly writer: 'server' | 'client' | 'unclear';
  /** Whether it may be a part of a client's name. */
  readonly mayBeForged: boolean;
}

const NAMES = /\[\d+\] user=/g;
const [DATABASE, APPLICATION] = [',db=', ',app='];
const LONGEST_NAME = 63;

/** PostgreSQL finds these errors in a startup packet before it shortens the names. */
const BAD_PACKET =
  /,app=\[unknown\] FATAL: {2}(?:\w{5}: )?(?:invalid startup packet|invalid value for parameter "replication"|no PostgreSQL user name)/g;
/** The largest packet. Two more lines may follow if the client has left. */
const [BEFORE_BAD_PACKET, AFTER_BAD_PACKET] = [10_100, 20_500];

/** Any language's severity. With escapes, an application's name has up to 252 characters. */
const LABEL = /\p{Lu}{3}\d? ?: /gu;
const LONGEST_PREFIX = 500;

export function piecesOf(log: string): readonly LogPiece[] {
  // The log may begin in the middle of a name.
  const names = [[0, log.lastIndexOf(APPLICATION, 2 * LONGEST_NAME + DATABASE.length)]];
  for (const { index, 0: opening } of log.matchAll(NAMES))
    names.push([index, endOfNames(log, index + opening.length)]);
  const packets = Array.from(log.matchAll(BAD_PACKET), ({ index }) => [
    index - BEFORE_BAD_PACKET,
    index + AFTER_BAD_PACKET,
  ]);
  const [isInName, isNearPacket] = [ranges(names), ranges(packets)];
  const pieces: LogPiece[] = [];
  // A first line without its time is the rest of one, which may be a client's.
  let [start, isUnclear] = [0, log.includes(APPLICATION) && !/^\d{4}-\d\d-\d\d /.test(log)];
  for (const { index } of log.matchAll(/\n|$/g)) {
    if (isInName(index)) isUnclear = true;
    // PostgreSQL begins each further line of a message with a tab.
    else if (log[index + 1] !== '\t') {
      const text = log.slice(start, index);
      if (text !== '')
        pieces.push({
          text,
          writer: isUnclear ? 'unclear' : writerOf(text),
          mayBeForged: isNearPacket(start),
        });
      [start, isUnclear] = [index + 1, false];
    }
  }
  return pieces;
}

/** The last place at which the names of the role and the database can end. */
function endOfNames(log: string, from: number): number {
  const near = log.slice(from, from + 2 * LONGEST_NAME + DATABASE.length + APPLICATION.length);
  const database = near.lastIndexOf(DATABASE, LONGEST_NAME);
  return database < 0
    ? from
    : from + near.lastIndexOf(APPLICATION, database + DATABASE.length + LONGEST_NAME);
}

/** Tells whether a position is in one of the ranges. Both must come in ascending order. */
function ranges(all: readonly (readonly number[])[]): (position: number) => boolean {
  let [next, end] = [0, 0];
  return (position) => {
    for (; (all[next]?.[0] ?? Infinity) <= position; next += 1) end = Math.max(end, all[next]?.[1] ?? 0);
    return position < end;
  };
}

function writerOf(text: string): LogPiece['writer'] {
  const [line = ''] = text.slice(0, LONGEST_PREFIX).split('\n', 1);
  const names = line.search(NAMES);
  const labels = Array.from(line.matchAll(LABEL), ({ index }) => index);
  if (names < 0 || (labels[0] ?? Infinity) < names) return 'server';
  return labels.length > 1 ? 'unclear' : 'client';
}

/** What the server has logged before any client could reach it. It opens its Unix socket last. */
export function beforeClients(log: string): string {
  return log.split(/listening on Unix socket|\[\d+\] user=/, 1)[0] ?? '';
}
