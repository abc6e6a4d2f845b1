import { endpointUri, type EndpointUriOptions } from '../../domain/routing/connection-uri.js';
import type { LocalEndpoint } from '../../setup/programs/endpoints.js';

const purposes: Readonly<Record<LocalEndpoint['name'], string>> = {
  pooled: 'for applications. A switchover causes no error',
  session: 'for migrations and pg_dump. It is never pooled, and a switchover does not wait long for it',
  'read-only': 'for queries that may see slightly old data. They run on the standbys',
};

/**
 * One line for each endpoint, with its URI and its purpose.
 * @param vip the virtual address of the cluster, or ''
 */
export function waysToConnect(
  endpoints: readonly Pick<LocalEndpoint, 'name' | 'port'>[],
  login: Omit<EndpointUriOptions, 'port'>,
  vip: string,
): string {
  const lines = endpoints.map(
    ({ name, port }) => `  ${name.padEnd(9)}  ${endpointUri({ ...login, port })}  ${purposes[name]}\n`,
  );
  const remote =
    vip === '' ? '' : `Clients on other hosts use the virtual address ${vip}, with the same ports.\n`;
  return `Ways to connect through PgBouncer, to every database:\n${lines.join('')}${remote}`;
}
