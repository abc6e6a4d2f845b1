import { PgcmError } from '../../domain/errors.js';
import type { Milliseconds } from '../../domain/time.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import { sortSpool } from '../../adapters/postgres/archive/spool-histories.js';
import type { WalSpool } from '../../adapters/postgres/archive/wal-spool.js';
import { until } from '../../util/time/until.js';

/** PostgreSQL takes a file in the spool for archived. After a restore, the new timeline's first files are there. */

const POLLING = { what: 'waiting for the spool', every: 100 };

/**
 * The files in the spool that a restore needs.
 * @param timeline that of this primary
 */
export async function undelivered(
  options: ServerOptions,
  spool: WalSpool,
  timeline: number,
): Promise<readonly string[]> {
  const { wanted, placeholders } = await sortSpool(options, spool, timeline);
  return wanted.filter((name) => !placeholders.includes(name) && !name.endsWith('.partial'));
}

/**
 * Call this before archiving a file. pgBackRest would write two pushes of it to the same temporary file.
 * @returns whether the spool had the file
 * @throws PgcmError `unavailable` if it still has it after the limit
 */
export async function untilLeft(
  spool: WalSpool,
  name: string,
  limit: Milliseconds,
  signal: AbortSignal,
): Promise<boolean> {
  const isGone = async (): Promise<boolean> => !(await spool.names()).includes(name);
  if (await isGone()) return false;
  if (await until(isGone, { ...POLLING, limit }, signal)) return true;
  throw new PgcmError('unavailable', `${spool.path(name)} still waits to be archived`);
}
