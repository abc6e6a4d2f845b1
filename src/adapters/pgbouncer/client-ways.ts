import { access } from 'node:fs/promises';
import { dirname, isAbsolute } from 'node:path';
import type { ClientWay, ServerTls } from '../../domain/checks/rehearsal.js';
import type { ConsoleClient, ConsoleRow } from './console-connection.js';
import type { LivingPools } from './living-pools.js';

const textOf = (value: unknown): string => (typeof value === 'string' ? value : '');

/**
 * How a running PgBouncer reaches the primary: one way for each of its pools, or else for each port.
 * @param usualPort stands in while the entry `*` has not been used, because PgBouncer does not show that entry
 */
export async function waysTo(
  console: Pick<ConsoleClient, 'ask'>,
  pools: LivingPools,
  primary: string,
  usualPort: number | undefined,
  signal: AbortSignal,
): Promise<readonly ClientWay[]> {
  const settings = await console.ask('SHOW CONFIG', signal);
  const setting = (name: string): string =>
    textOf(settings.find(({ key }) => key === `server_tls_${name}`)?.['value']);
  const tls = {
    mode: setting('sslmode'),
    ca: setting('ca_file'),
    cert: setting('cert_file'),
    key: setting('key_file'),
  };
  const databases = new Map<unknown, ConsoleRow>(
    (await console.ask('SHOW DATABASES', signal))
      .filter(({ host }) => host === primary)
      .map((row) => [row['name'], row]),
  );
  const ways = (await pools.read(signal)).flatMap(({ database: name, user, ...pool }) => {
    const { port, database, force_user: forced } = databases.get(name) ?? {};
    const client = { user: textOf(forced) || textOf(user), database: textOf(database) };
    const isServed = ['sv_active', 'sv_idle', 'sv_used'].some((column) => Number(pool[column]) > 0);
    return port === undefined ? [] : { port: Number(port), tls, client, isServed };
  });
  if (ways.length > 0) return ways;
  const ports = new Set([...databases.values()].map(({ port }) => Number(port)));
  return [...(ports.size === 0 && usualPort !== undefined ? [usualPort] : ports)].map((port) => ({
    port,
    tls,
  }));
}

/** PgBouncer reads these files again at the reload that sends it to a new primary. */
export async function lostFiles({ mode, ca, cert, key }: ServerTls): Promise<readonly string[]> {
  const isMissing = (path: string): Promise<boolean> =>
    access(path).then(
      () => false,
      (error: unknown) => (error as NodeJS.ErrnoException).code === 'ENOENT',
    );
  const lost: string[] = [];
  for (const path of mode === 'disable' ? [] : [ca, cert, key].filter((one) => isAbsolute(one))) {
    // Without the folder, PgBouncer probably sees other files than pgcm, as in a container.
    if ((await isMissing(path)) && !(await isMissing(dirname(path)))) lost.push(path);
  }
  return lost;
}
