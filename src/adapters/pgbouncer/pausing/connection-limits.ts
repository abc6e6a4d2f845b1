import type { ConsoleClient, ConsoleRow } from '../console-connection.js';

/** Tells from the rows of SHOW SERVERS whether max_db_connections or max_user_connections keeps a pool from logging in. */
export type LimitCheck = (pool: ConsoleRow, servers: readonly ConsoleRow[]) => boolean;

export async function readConnectionLimits(
  console: Pick<ConsoleClient, 'ask'>,
  signal: AbortSignal,
): Promise<LimitCheck> {
  const settings = await console.ask('SHOW CONFIG', signal);
  const databases = await console.ask('SHOW DATABASES', signal);
  const users = await console.ask('SHOW USERS', signal);
  const ofAnyUser = settings.find(({ key }) => key === 'max_user_connections')?.['value'];
  return ({ database, user }, servers) => {
    const ownDatabase = servers.filter((server) => server['database'] === database);
    const ownUser = servers.filter((server) => server['user'] === user);
    const ofDatabase = databases.find(({ name }) => name === database)?.['max_connections'];
    // PgBouncer 1.18 does not show the limit of a single user.
    const ofUser = users.find(({ name }) => name === user)?.['max_user_connections'] ?? ofAnyUser;
    return isReached(Number(ofDatabase), ownDatabase.length) || isReached(Number(ofUser), ownUser.length);
  };
}

/** The limit 0 means that there is none. */
function isReached(limit: number, connections: number): boolean {
  return limit > 0 && connections >= limit;
}
