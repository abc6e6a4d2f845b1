import { textOf, type Connection, type Row } from '../client/connection.js';
import { PAUSED_COMMAND, quoteText, setWhileRunning } from './settings.js';

/**
 * Replaces restore_command with the shell command `false`, to speed up a promotion. During a promotion, PostgreSQL runs
 * restore_command several times, to look for later timelines. With some backup tools, each call takes one second.
 *
 * pgcm writes the replacement to postgresql.auto.conf. If the real command is set in the same file, it would be lost.
 * So pgcm keeps the real command as a shell comment: `false # ... <real command>`. This way, `resumeRestoreCommand` can
 * put the real command back, even if pgcm was killed during the promotion.
 * @returns true if the command is now replaced, and false if restore_command is not set
 */
export async function pauseRestoreCommand(connection: Connection): Promise<boolean> {
  // Querying pg_settings is slow, so first use SHOW to check whether restore_command is set at all.
  const [shown] = await connection.query('SHOW restore_command');
  if (textOf(shown?.['restore_command']) === '') return false;
  const row = await commandOf(connection);
  const command = textOf(row?.['setting']);
  if (command === '') return false;
  if (!command.startsWith(PAUSED_COMMAND)) {
    const kept = row?.['is_own'] === true ? command : '';
    await setWhileRunning(connection, { restore_command: PAUSED_COMMAND + kept });
  }
  return true;
}

/** True once PostgreSQL has loaded the replacement. The startup process may load it later: see `isStartupIdle`. */
export async function isRestoreCommandPaused(connection: Connection): Promise<boolean> {
  const [row] = await connection.query('SHOW restore_command');
  return textOf(row?.['restore_command']).startsWith(PAUSED_COMMAND);
}

/**
 * True if PostgreSQL's startup process is sleeping, or has exited. When it wakes up, it first applies a pending reload.
 *
 * Call pg_promote() only after this is true. While the startup process runs restore_command, it applies no reload. A
 * promotion that begins at that time still uses the real command, and runs it three more times. This would happen
 * often, because a standby runs restore_command as soon as it loses its primary.
 */
export async function isStartupIdle(connection: Connection): Promise<boolean> {
  const busy = await connection.query(
    `SELECT pid FROM pg_stat_activity WHERE backend_type = 'startup' AND coalesce(wait_event, '') NOT IN
     ('RecoveryWalStream', 'RecoveryRetrieveRetryInterval', 'RecoveryPause', 'RecoveryApplyDelay')`,
  );
  return busy.length === 0;
}

export async function resumeRestoreCommand(connection: Connection): Promise<void> {
  const command = textOf((await commandOf(connection))?.['setting']);
  if (!command.startsWith(PAUSED_COMMAND)) return;
  const kept = command.slice(PAUSED_COMMAND.length);
  // If `kept` is empty, the real command is in postgresql.conf. RESET makes PostgreSQL use that command again.
  const change = kept === '' ? 'RESET restore_command' : `SET restore_command = ${quoteText(kept)}`;
  await connection.query(`ALTER SYSTEM ${change}`);
  await connection.query('SELECT pg_reload_conf()');
}

/**
 * Reads restore_command from pg_settings. Returns undefined on PostgreSQL 13 and older. In those versions, changing the
 * setting requires a restart, so pgcm leaves it alone.
 */
async function commandOf(connection: Connection): Promise<Row | undefined> {
  const [row] = await connection.query(
    `SELECT setting, sourcefile LIKE '%postgresql.auto.conf' AS is_own
     FROM pg_settings WHERE name = 'restore_command' AND context = 'sighup'`,
  );
  return row;
}
