import { dirname, join } from 'node:path';
import type { ConfigOf } from '../../config/options.js';
import { consoleUsersIn } from '../../adapters/pgbouncer/console-users.js';

/** The values of admin_users on all endpoints of this host. */
export function consoleUsersOf(config: ConfigOf<'proxy'>, signal: AbortSignal): Promise<readonly string[]> {
  const pooled = config['pgbouncer-config-file'];
  const others = (['session', 'read-only'] as const)
    .filter((name) => config[`pgbouncer-${name}-port`] !== 0)
    .map((name) => join(dirname(pooled), `${name}.ini`));
  return consoleUsersIn([pooled, ...others], signal);
}
