import type { Config } from '../../config/options.js';
import type { ConsoleOptions } from '../../adapters/pgbouncer/console-connection.js';
import type { System } from '../system.js';

export const pooledConsole = (options: Config): ConsoleOptions => ({
  socketDir: options['pgbouncer-socket-dir'][0] ?? '',
  port: options['pgbouncer-port'][0] ?? 0,
  user: options['pgbouncer-user'],
  password: options['pgbouncer-password'],
  database: options['pgbouncer-database'],
  timeout: options['pgbouncer-timeout'],
});

/** The ID of the main process of a unit, or undefined if the unit does not run. */
export async function mainPid(system: System, unit: string): Promise<number | undefined> {
  const pid = Number(await system.run('systemctl', ['show', '--property=MainPID', '--value', unit]));
  return pid > 0 ? pid : undefined;
}
