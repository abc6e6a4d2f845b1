import { access, constants } from 'node:fs/promises';
import { settingsOf } from '../../adapters/pgbouncer/endpoints/derive.js';
import {
  aliasesIn,
  bouncerRules,
  ownInterfaces,
  type BouncerUsers,
  type HbaSurroundings,
} from '../../adapters/pgbouncer/hba.js';
import { singleAddresses } from '../../adapters/pgbouncer/listen-addr.js';
import type { Config } from '../../config/options.js';
import { containerNetworks } from '../../util/net/container-networks.js';
import { CONSOLE, usersIn } from '../../domain/routing/client-names.js';
import type { System } from '../system.js';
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

/** The users that the PgBouncers of this host have now. */
export async function bouncerUsers(system: Pick<System, 'read'>, admin: string): Promise<BouncerUsers> {
  const all = usersIn((await system.read(places.bouncerUsers)) ?? '');
  return { admin, roles: all.filter(({ name }) => name !== admin) };
}

/** The rules until the proxy has first written them. They admit the present users as local clients. */
export const firstBouncerRules = async (system: Pick<System, 'read'>): Promise<string> =>
  bouncerRules({ rules: [] }, await bouncerUsers(system, CONSOLE), { aliases: new Map(), interfaces: [] });

/** The values of auth_type with which PgBouncer checks a password, and no rule. */
export const PASSWORD_TYPES: readonly string[] = ['scram-sha-256', 'md5'];

/** How a template admits clients: by pgcm's copy of the rules, by a password alone, or in the site's own, maybe stricter way. */
export function admissionIn(template: string): 'rules' | 'password' | 'own' {
  const { auth_type: type = 'md5', auth_hba_file: file } = settingsOf(template);
  if (type === 'hba' && file === places.bouncerRules) return 'rules';
  return PASSWORD_TYPES.includes(type) ? 'password' : 'own';
}
