import { access, constants } from 'node:fs/promises';
import { settingsOf } from '../../adapters/pgbouncer/endpoints/derive.js';
import { aliasesIn, ownInterfaces, type HbaSurroundings } from '../../adapters/pgbouncer/hba.js';
import { singleAddresses } from '../../adapters/pgbouncer/listen-addr.js';
import type { Config } from '../../config/options.js';
import { containerNetworks } from '../../util/net/container-networks.js';
import { places } from '../places.js';
import { withIncludes } from './bouncer-access.js';

/** What the rules mean on this host. */
export async function surroundingsOf(
  config: Pick<Config, 'pgbouncer-config-template-file' | 'listen'>,
  signal: AbortSignal,
): Promise<HbaSurroundings> {
  // The template also has the databases that pgbouncer.ini lacks at the moment, such as those of the standbys.
  const path = config['pgbouncer-config-template-file'];
  // Without its aliases, a rule that rejects a database would miss that database's other names.
  await access(path, constants.R_OK);
  const template = await withIncludes(path, signal);
  const containers = await containerNetworks(singleAddresses(config.listen));
  return { aliases: aliasesIn(template), interfaces: ownInterfaces(), containers };
}

/** The values of auth_type with which PgBouncer checks a password, and no rule. */
export const PASSWORD_TYPES: readonly string[] = ['scram-sha-256', 'md5'];

/** How a template admits clients: by pgcm's copy of the rules, by a password alone, or in the site's own, maybe stricter way. */
export function admissionIn(template: string): 'rules' | 'password' | 'own' {
  const { auth_type: type = 'md5', auth_hba_file: file } = settingsOf(template);
  if (type === 'hba' && file === places.bouncerRules) return 'rules';
  return PASSWORD_TYPES.includes(type) ? 'password' : 'own';
}
