import { join } from 'node:path';
import { resolved } from '../../adapters/postgres/disk/layout.js';
import type { GuardedServer } from '../packaging/packaged-server.js';
import type { System } from '../system.js';
import { rhel } from '../../domain/platform/rhel.js';

/** The package has one unit for each major version. For a further server, a site copies it to postgresql-VERSION-NAME. */
export const mainUnit = (version: string): string => `postgresql-${version}.service`;

export interface ServerUnits {
  /** The units whose PGDATA is the server's data directory. After a major upgrade, they are of the old version. */
  readonly own: readonly string[];
  /** The unit of the server's version, if it has no database. */
  readonly spare: readonly string[];
}

export async function unitsOf(
  system: Pick<System, 'run' | 'exists'>,
  { postgres, place }: GuardedServer,
): Promise<ServerUnits> {
  // With a pattern that matches nothing, systemctl fails.
  const listed = await system.run('systemctl', ['list-unit-files', '--no-legend', '--type=service']);
  const data = await resolved(place.dataDirectory);
  const [own, spare]: [string[], string[]] = [[], []];
  for (const unit of listed.split(/\s+/).filter(rhel.isPostgresUnit)) {
    const environment = await system.run('systemctl', ['show', '--property=Environment', '--value', unit]);
    const folder = /(?:^| )PGDATA=(\S+)/.exec(environment)?.[1];
    if (folder === undefined) continue;
    if ((await resolved(folder)) === data) own.push(unit);
    else if (unit === mainUnit(postgres) && !(await system.exists(join(folder, 'PG_VERSION'))))
      spare.push(unit);
  }
  return { own, spare };
}
