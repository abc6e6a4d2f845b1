import { isConfiguredFor } from '../../adapters/pgbackrest/pgbackrest-config.js';
import { PgBackRest } from '../../adapters/pgbackrest/pgbackrest.js';
import type { PresenceParts } from '../../operations/backup/presence.js';
import { SiteReader } from '../../operations/backup/site-reader.js';
import type { ConfigOf } from '../../config/options.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import { readBouncerAccess } from '../../setup/programs/bouncer-access.js';
import { places } from '../../setup/places.js';

export function presenceParts(config: ConfigOf<'supervise'>, options: ServerOptions): PresenceParts {
  const site = new SiteReader(options, {
    syncMode: config['sync-mode'],
    syncStandbys: config['sync-standbys'],
    bouncer: (signal) => readBouncerAccess(places.bouncerTemplate, signal),
  });
  return {
    files: new PgBackRest(options),
    isConfiguredFor: (repository) => isConfiguredFor(options, repository),
    readSite: (...args) => site.read(...args),
  };
}
