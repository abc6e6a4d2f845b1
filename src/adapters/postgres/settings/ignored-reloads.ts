import { readFile, realpath, stat } from 'node:fs/promises';
import { geteuid } from 'node:process';
import { describeError, PgcmError } from '../../../domain/errors.js';
import { events } from '../../../domain/events.js';
import type { Log } from '../../../domain/log.js';
import { WITHOUT_LOG } from '../../../domain/routing/session-settings.js';
import { textOf, type Session } from '../client/connection.js';
import { rewrite } from '../files.js';
import { fileCache } from '../../../util/files/file-cache.js';

/** A line of a configuration file that makes PostgreSQL ignore every reload. */
export interface BrokenLine {
  readonly file: string;
  readonly line: number;
  readonly error: string;
}

/**
 * After a syntax error, an unknown name or a missing include file, PostgreSQL applies no setting at all. A wrong value
 * affects only its own setting, so this query does not list it.
 */
const BROKEN_LINES = `${WITHOUT_LOG}
  WITH entries AS (SELECT * FROM pg_file_settings)
  SELECT sourcefile, sourceline, error FROM entries
  WHERE error IS NOT NULL AND sourceline > 0 AND NOT EXISTS (SELECT FROM entries WHERE applied)`;

const MARK = '# disabled by pgcm, because PostgreSQL rejects it: ';

/** PostgreSQL looks for unknown names only when the syntax is right. So one error can hide another. */
const MAX_ROUNDS = 10;

export async function brokenLines(connection: Session): Promise<readonly BrokenLine[]> {
  return (await connection.query(BROKEN_LINES)).map((row) => ({
    file: textOf(row['sourcefile']),
    line: Number(row['sourceline']),
    error: textOf(row['error']),
  }));
}

export function describeLine({ file, line, error }: BrokenLine): string {
  return `line ${line} of ${file} has an error (${error})`;
}

/**
 * Turns the lines that block reloads into comments, and reloads. Call this only if a change that pgcm needs is waiting
 * for a reload: without it, commits would hang, or a standby could not follow its primary. PostgreSQL has never used
 * these lines, and could not start with them.
 * @throws PgcmError `refused` if pgcm cannot change a file
 */
export async function unblockReloads(connection: Session, log: Log): Promise<void> {
  for (let round = 0; round < MAX_ROUNDS; round += 1) {
    const lines = await brokenLines(connection);
    if (lines.length === 0) break;
    for (const broken of lines) {
      await disable(broken).catch((error: unknown) => {
        throw new PgcmError(
          'refused',
          `${describeLine(broken)}, so PostgreSQL ignores the settings that pgcm needs, and commits may wait. ` +
            `pgcm could not disable the line: ${describeError(error)}. Correct it, and run: SELECT pg_reload_conf()`,
        );
      });
      const text =
        `${describeLine(broken)}, so PostgreSQL ignored a setting that pgcm needs. pgcm has turned the line into a ` +
        'comment. Correct it, and run: SELECT pg_reload_conf()';
      log.warn(events.postgresWarning, {}, text);
    }
  }
  await connection.query('SELECT pg_reload_conf()');
}

async function disable({ file, line }: BrokenLine): Promise<void> {
  const path = await realpath(file);
  const { uid } = await stat(path);
  if (uid !== geteuid?.()) throw new PgcmError('refused', 'the file belongs to another user');
  // latin1 keeps every byte as it is, whatever the encoding of the file.
  const lines = (await readFile(path, 'latin1')).split('\n');
  const changed = lines.map((text, i) => (i === line - 1 && !text.startsWith('#') ? MARK + text : text));
  const content = Buffer.from(changed.join('\n'), 'latin1');
  await rewrite(path, content);
}

/** The places, as `line N of FILE`, of the lines that pgcm has disabled and nobody has corrected yet. */
export async function disabledLines(connection: Session): Promise<readonly string[]> {
  const rows = await connection.query(
    `${WITHOUT_LOG} SELECT DISTINCT sourcefile FROM pg_file_settings ORDER BY 1`,
  );
  const found = rows.map(async (row) => {
    const file = textOf(row['sourcefile']);
    const bytes = await fileCache.read(file).catch(() => undefined);
    const lines = bytes?.includes(MARK) === true ? bytes.toString('latin1').split('\n') : [];
    return lines.flatMap((text, i) => (text.startsWith(MARK) ? [`line ${i + 1} of ${file}`] : []));
  });
  return (await Promise.all(found)).flat();
}
