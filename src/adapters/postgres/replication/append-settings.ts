import { describeError } from '../../../domain/errors.js';
import type { Connection } from '../client/connection.js';
import { APPENDED, fetchAutoConf, quoteSetting, quoteText, type Settings } from '../settings/settings.js';

const FILE = 'postgresql.auto.conf';

const MARK = `${APPENDED}, to save time or room on the disk. The last value counts.\n`;

/** Whether ALTER SYSTEM has failed because it could not write its temporary file. */
export function isUnwritable(error: unknown): boolean {
  return describeError(error).includes(`${FILE}.tmp`);
}

/**
 * Changes settings on a full disk, and without a flush. ALTER SYSTEM needs room for a new file, but the last block of
 * the present file has room for more lines. The backend adds them itself, so the change cannot outlive
 * the session's advisory lock.
 *
 * To keep the file within that block, each call replaces the lines of the call before. A reload can come in between.
 * So the first call also adds `safe`, which stays until the next ALTER SYSTEM that works.
 * @param safe values for the same settings that are never wrong
 */
export async function appendSettings(
  connection: Connection,
  settings: Settings,
  safe: Settings,
): Promise<void> {
  const content = (await fetchAutoConf(connection)).toString('latin1');
  const base = `\n${MARK}${linesOf(safe)}`;
  const at = content.lastIndexOf(base);
  const following = content.slice(at + base.length).split('\n');
  const isOwn = at !== -1 && following.every((line) => line === '' || (line.split(' ')[0] ?? '') in settings);
  const kept = isOwn ? at + base.length : content.length;
  const lines = `${isOwn ? '' : base}${linesOf(settings)}`.split('\n').slice(0, -1);
  // Another session's ALTER SYSTEM may replace the file meanwhile, so it is not cut without need.
  const cut = `truncate -s ${kept} ${FILE}`;
  // A half-written line would make PostgreSQL ignore all reloads.
  const program = `${isOwn ? `${cut} && ` : ''}cat >>${FILE} || { ${cut}; exit 1; }`;
  await connection.query(
    `COPY (SELECT unnest(ARRAY[${lines.map(quoteText).join(', ')}])) TO PROGRAM ${quoteText(program)}`,
  );
}

function linesOf(settings: Settings): string {
  return Object.entries(settings)
    .map(([name, value]) => `${name} = ${quoteSetting(value)}\n`)
    .join('');
}
