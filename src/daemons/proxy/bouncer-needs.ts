import { hasProgram } from '../../adapters/pgbouncer/ini-check.js';
import type { BouncerNeeds } from '../../adapters/pgbouncer/loading/harm-check.js';
import type { ConfigOf } from '../../config/options.js';
import { places } from '../../setup/places.js';

export function bouncerNeeds(config: ConfigOf<'proxy'>): BouncerNeeds {
  const isInstalled = config['pgbouncer-password-file'] === places.bouncerPassword;
  return {
    admin: config['pgbouncer-user'],
    usersFile: config['pgbouncer-users-file'],
    rulesFile: config['pgbouncer-hba-file'],
    ownFiles: isInstalled
      ? [places.ca, places.postgresCert, places.postgresKey, places.localCert, places.localKey]
      : [],
    socketDir: config['pgbouncer-socket-dir'][0] ?? '',
    port: config['pgbouncer-port'][0] ?? 0,
    endpoints: (['session', 'read-only'] as const).filter((name) => config[`pgbouncer-${name}-port`] !== 0),
    isInstalled,
    sharesFiles: isInstalled || hasProgram(),
  };
}
