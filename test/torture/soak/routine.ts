/** What the administrator does in a soak test: one command a minute, on the primary. */
import { oldRows } from '../changed-pages.js';
import { table } from '../writers.js';

const SWITCHOVER_MINUTES = 5;

const asPostgres = 'cd / && runuser -u postgres --';
const psql = (...statements: readonly string[]): string =>
  `${asPostgres} psql -Xq -v ON_ERROR_STOP=1 app ${statements.map((one) => `-c '${one}'`).join(' ')}`;

export function isSwitchoverDue(minute: number): boolean {
  return minute % SWITCHOVER_MINUTES === 3;
}

/** The length of the list is no multiple of the switchovers' interval, so each command gets its turn. */
export function maintenanceAt(minute: number, standby: string): string {
  const commands = [
    `${asPostgres} vacuumdb --all --analyze --quiet`,
    `pgcm config set work_mem=${8 + minute}MB`,
    `pgcm restart ${standby}`,
    psql(`update ${oldRows} set v = v + 1`, `vacuum full ${oldRows}`, 'checkpoint'),
    `pgcm maintenance on ${standby} && pgcm maintenance off ${standby}`,
    psql(`reindex table concurrently ${table}`),
    `${asPostgres} pg_dumpall >/dev/null`,
    'logrotate --force --state /dev/null /etc/pgcm-logrotate.conf && pgcm reload',
    psql('create database scratch', 'drop database scratch'),
  ];
  return commands[minute % commands.length] ?? '';
}
