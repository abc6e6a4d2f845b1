import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { quote } from '../../../domain/address.js';
import { describeError, hasCode, PgcmError } from '../../../domain/errors.js';
import type { TimelineSwitch } from '../../../domain/postgres.js';
import type { Limit } from '../../../domain/time.js';
import { runWithDeadline } from '../../../util/time/deadline.js';
import {
  INSUFFICIENT_PRIVILEGE,
  missingRight,
  placeOf,
  sqlState,
  textOf,
  withConnection,
  WRITTEN_TIMELINE,
  type Connection,
  type PostgresOptions,
} from '../client/connection.js';
import { isTrustedOwner } from '../../../domain/routing/session-settings.js';
import { parsePosition } from '../../../domain/replication/wal-position.js';

/** A primary's current timeline and its ancestors. `history` is sorted oldest first. */
export interface PrimaryHistory {
  readonly systemIdentifier: string;
  readonly timeline: number;
  readonly history: readonly TimelineSwitch[];
}

/** The first timeline has no history file. */
const FIRST_TIMELINE = 1;

const UNDEFINED_FUNCTION = '42883';
const INVALID_SCHEMA = '3F000';

/** An SQL function that returns the timeline history file. docs/manual-setup.md explains how to create the function. */
const HISTORY_FUNCTION = 'pgcm.timeline_history()';

/** Finds that function, unless an ordinary role controls it. Any role with CREATE on the database could have made it. */
const TRUSTED_FUNCTION = `
  SELECT proname FROM pg_proc JOIN pg_namespace ON pg_namespace.oid = pronamespace
  WHERE nspname = 'pgcm' AND proname = 'timeline_history' AND pronargs = 0
    AND ${isTrustedOwner('proowner')} AND ${isTrustedOwner('nspowner')}`;

/**
 * Reads the timeline history of a running primary over TCP. pgcm calls the SECURITY DEFINER function
 * pgcm.timeline_history(), so pgcm's database role does not need the privilege to read arbitrary files. If that SQL
 * function is not available, pgcm calls pg_read_file, which only some roles may use.
 *
 * @throws PgcmError with the code `unavailable` (the server does not answer) or `refused` (the server is not a primary,
 * or pgcm's database role lacks the privilege to read the history)
 */
export async function readPrimaryHistory(
  options: PostgresOptions,
  signal: AbortSignal,
): Promise<PrimaryHistory> {
  const what = placeOf(options);
  return withConnection(options, options.timeout, signal, async (connection) => {
    const [row] = await connection.query(
      `SELECT (SELECT system_identifier FROM pg_control_system())::text AS system_identifier,
              CASE WHEN NOT pg_is_in_recovery()
                   THEN ${WRITTEN_TIMELINE}
              END AS timeline`,
    );
    const timeline = row?.['timeline'];
    if (typeof timeline !== 'number') {
      throw new PgcmError('refused', `${what} is in recovery, so this server is not the primary now`, {
        retryable: true,
      });
    }
    const text = timeline === FIRST_TIMELINE ? '' : await historyFile(connection, timeline, what);
    return {
      systemIdentifier: String(row?.['system_identifier']),
      timeline,
      history: parseTimelineHistory(text, timeline, what),
    };
  });
}

async function historyFile(connection: Connection, timeline: number, what: string): Promise<string> {
  try {
    if ((await connection.query(TRUSTED_FUNCTION)).length > 0) {
      const [row] = await connection.query(`SELECT ${HISTORY_FUNCTION} AS content`);
      return textOf(row?.['content']);
    }
  } catch (error) {
    if (![UNDEFINED_FUNCTION, INVALID_SCHEMA, INSUFFICIENT_PRIVILEGE].includes(sqlState(error) ?? ''))
      throw error;
  }
  const file = `pg_wal/${historyName(timeline)}`;
  try {
    const [row] = await connection.query('SELECT pg_read_file($1) AS content', [file]);
    return textOf(row?.['content']);
  } catch (error) {
    if (sqlState(error) !== INSUFFICIENT_PRIVILEGE) throw error;
    throw missingRight(
      what,
      'the database role of pgcm is not allowed to read the timeline history',
      `create the function ${HISTORY_FUNCTION} on this server, and grant EXECUTE on this function, as docs/manual-setup.md says`,
      error,
    );
  }
}

/**
 * Reads the history file of `timeline` from a data directory. The server need not be running. Returns undefined if the
 * file is missing.
 */
export async function readLocalHistory(
  dataDirectory: string,
  timeline: number,
  timeout: Limit,
  signal: AbortSignal,
): Promise<readonly TimelineSwitch[] | undefined> {
  if (timeline === FIRST_TIMELINE) return [];
  const file = join(dataDirectory, 'pg_wal', historyName(timeline));
  return runWithDeadline(file, timeout, signal, async (on) => {
    try {
      return parseTimelineHistory(await readFile(file, { encoding: 'utf8', signal: on }), timeline, file);
    } catch (error) {
      if (error instanceof PgcmError) throw error;
      if (error instanceof Error && 'code' in error && error.code === 'ENOENT') return undefined;
      throw new PgcmError('unavailable', `${file}: ${describeError(error)}`, { cause: error });
    }
  });
}

/** Like `readLocalHistory`, but a file without valid entries counts as missing. It may only reserve its number. */
export function readUsedHistory(
  ...args: Parameters<typeof readLocalHistory>
): Promise<readonly TimelineSwitch[] | undefined> {
  return readLocalHistory(...args).catch((error: unknown) => {
    if (hasCode(error, 'invalid-answer')) return undefined;
    throw error;
  });
}

/** The name of the history file of a timeline in pg_wal. */
export function historyName(timeline: number): string {
  return `${timeline.toString(16).toUpperCase().padStart(8, '0')}.history`;
}

/** The name of the WAL segment that contains the LSN `position`. */
export function walFileName(timeline: number, position: bigint, segmentSize: bigint): string {
  const perId = 0x1_0000_0000n / segmentSize;
  const number = position / segmentSize;
  return [BigInt(timeline), number / perId, number % perId]
    .map((part) => part.toString(16).toUpperCase().padStart(8, '0'))
    .join('');
}

/**
 * Parses NNNNNNNN.history. Each line has an ancestor timeline, the LSN where it ended, and the reason for the timeline
 * switch.
 * @throws PgcmError with the code `invalid-answer` if the file is malformed
 */
export function parseTimelineHistory(
  text: string,
  timeline: number,
  from: string,
): readonly TimelineSwitch[] {
  const bad = (why: string): PgcmError =>
    new PgcmError('invalid-answer', `${from}: the history of timeline ${timeline}: ${why}`);
  const switches: TimelineSwitch[] = [];
  for (const line of text.split('\n')) {
    // PostgreSQL skips comments and empty lines, too.
    if (/^\s*(#|$)/.test(line)) continue;
    const [, parent = '', at = ''] = /^\s*(\d+)\s+(\S+)/.exec(line) ?? [];
    const position = parsePosition(at);
    if (parent === '' || position === undefined) throw bad(`${quote(line)} is not valid`);
    const last = switches.at(-1)?.timeline ?? 0;
    if (Number(parent) <= last || Number(parent) >= timeline) throw bad(`${quote(line)} is out of order`);
    switches.push({ timeline: Number(parent), position });
  }
  if (switches.length === 0 && timeline !== FIRST_TIMELINE) throw bad('the history is empty');
  return switches;
}
