import { PgcmError } from '../../../domain/errors.js';
import type { Log } from '../../../domain/log.js';
import type { Milliseconds } from '../../../domain/time.js';
import { until } from '../../../util/time/until.js';
import type { Session } from '../client/connection.js';
import { brokenLines, unblockReloads } from './ignored-reloads.js';
import { quoteText, setWhileRunning, type Settings } from './settings.js';

/** A reload takes a few milliseconds, unless the host is overloaded. */
const RELOAD_LIMIT: Milliseconds = 5_000;
const POLL_INTERVAL: Milliseconds = 2;

/**
 * Changes settings, and waits until PostgreSQL uses them, even if a configuration file has an error.
 * @param settings values in the form in which SHOW prints them
 * @param written the settings in postgresql.auto.conf. Each one that is right already saves several flushes.
 * @throws PgcmError `refused` if PostgreSQL does not take the values
 */
export async function applySettings(
  connection: Session,
  settings: Settings,
  log: Log,
  signal: AbortSignal,
  written: Settings = {},
): Promise<void> {
  // This comes first, because ALTER SYSTEM fails if the error is in postgresql.auto.conf.
  if ((await brokenLines(connection)).length > 0) await unblockReloads(connection, log);
  const missing = Object.entries(settings).filter(([name, value]) => written[name] !== value);
  await setWhileRunning(connection, Object.fromEntries(missing));
  const values = Object.entries(settings).map(([name, value]) => `(${quoteText(name)}, ${quoteText(value)})`);
  let names: readonly string[] = [];
  const areInUse = async (): Promise<boolean> => {
    const rows = await connection.query(
      `SELECT name FROM (VALUES ${values.join(', ')}) AS wanted (name, value) WHERE current_setting(name) <> value`,
    );
    names = rows.map(({ name }) => String(name));
    return names.length === 0;
  };
  if (
    await until(areInUse, { what: 'waiting for a reload', every: POLL_INTERVAL, limit: RELOAD_LIMIT }, signal)
  )
    return;
  throw new PgcmError(
    'refused',
    `PostgreSQL does not use pgcm's value of ${names.join(', ')}, even after a reload`,
  );
}
