import { hostname } from 'node:os';
import type { System } from '../system.js';
import { platform } from '../../util/this-platform.js';

/** Returns a warning if the installed PgBouncer cannot pool prepared statements, and '' otherwise. */
export async function oldBouncerWarning(system: Pick<System, 'run'>): Promise<string> {
  const said = await system.run(platform.pgbouncer, ['--version']);
  const [, version, major, minor] = /^PgBouncer ((\d+)\.(\d+)\S*)/.exec(said) ?? [];
  if (version === undefined || Number(major) > 1 || Number(minor) >= 21) return '';
  return `
Warning: ${hostname()} has PgBouncer ${version}. Before 1.21, drivers that prepare statements do not work on the pooled
endpoint: JDBC, psycopg 3, asyncpg, pgx, PDO, postgres.js and Rails get errors or even wrong results.
Use the session endpoint for them, or upgrade PgBouncer. That disconnects its clients, so read docs/connect.md first.
Run the first command on each host, and then the second one on a database host:
  ${platform.commands.replacePgbouncer}
  pgcm restart --pending
`;
}
