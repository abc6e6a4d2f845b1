import { textOf, type Connection, type Row } from '../client/connection.js';
import { PAUSED_COMMAND, quoteText, setWhileRunning } from './settings.js';

/**
 * During a promotion, PostgreSQL runs restore_command several times, to look for later timelines. Some backup programs
 * need a second each time. So pgcm replaces the command with `false` until the promotion has ended.
 *
 * pgcm writes the replacement to postgresql.auto.conf. If the user's command was in this file, the replacement contains
 * this command as a shell comment. So the command is not lost if pgcm is killed during the promotion.
 */
export async function pauseRestoreCommand(connection: Connection): Promise<void> {
  // If restore_command is not set, the slow query of pg_settings is not necessary.
  const [shown] = await connection.query('SHOW restore_command');
  if (textOf(shown?.['restore_command']) === '') return;
  const row = await commandOf(connection);
  const command = textOf(row?.['setting']);
  if (command === '' || command.startsWith(PAUSED_COMMAND)) return;
  const kept = row?.['is_own'] === true ? command : '';
  await setWhileRunning(connection, { restore_command: PAUSED_COMMAND + kept });
}

export async function resumeRestoreCommand(connection: Connection): Promise<void> {
  const command = textOf((await commandOf(connection))?.['setting']);
  if (!command.startsWith(PAUSED_COMMAND)) return;
  const kept = command.slice(PAUSED_COMMAND.length);
  // Without a line in postgresql.auto.conf, PostgreSQL uses the command in postgresql.conf again.
  const change = kept === '' ? 'RESET restore_command' : `SET restore_command = ${quoteText(kept)}`;
  await connection.query(`ALTER SYSTEM ${change}`);
  await connection.query('SELECT pg_reload_conf()');
}

/**
 * The current restore_command. Undefined before PostgreSQL 14: a change would need a restart there, so pgcm leaves the
 * command as it is.
 */
async function commandOf(connection: Connection): Promise<Row | undefined> {
  const [row] = await connection.query(
    `SELECT setting, sourcefile LIKE '%postgresql.auto.conf' AS is_own
     FROM pg_settings WHERE name = 'restore_command' AND context = 'sighup'`,
  );
  return row;
}
