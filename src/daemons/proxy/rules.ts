import { hostname } from 'node:os';
import type { Config, ConfigOf } from '../../config/options.js';
import { PgcmError } from '../../domain/errors.js';
import { silentLog } from '../../domain/log.js';
import type { Etcd } from '../../adapters/etcd/client/client.js';
import { bouncerRules, parseSiteRules, type SiteRule } from '../../adapters/pgbouncer/hba.js';
import { textOf, withConnection, type Session } from '../../adapters/postgres/client/connection.js';
import { writeConfigFile } from '../../adapters/templates/replace-file.js';
import { surroundingsOf } from '../../setup/programs/bouncer-rules.js';
import { HAS_RULES_FUNCTION } from '../../adapters/postgres/roles/rules-function.js';
import { postgresTls, routeStore } from '../parts.js';

/** Copies the rules of the primary's pg_hba.conf to PgBouncer's auth_hba_file. */
export async function copyRules(
  config: Pick<ConfigOf<'proxy'>, 'pgbouncer-hba-file' | 'pgbouncer-config-template-file' | 'listen'>,
  primary: Session,
  signal: AbortSignal,
): Promise<'written' | 'unchanged'> {
  const text = bouncerRules(await askRules(primary), await surroundingsOf(config, signal));
  return writeConfigFile(config['pgbouncer-hba-file'], text, signal);
}

async function askRules(primary: Session): Promise<readonly SiteRule[]> {
  const [row] = await primary.query('SELECT pgcm.client_rules() AS rules');
  return parseSiteRules(textOf(row?.['rules']));
}

/** The rules, as the proxy of this host would get them. Undefined if the cluster offers none yet. */
export async function rulesOfPrimary(
  etcd: Etcd,
  config: Config,
  signal: AbortSignal,
): Promise<readonly SiteRule[] | undefined> {
  const reading = await routeStore(etcd, config, silentLog).read(signal);
  if (reading.kind !== 'route')
    throw new PgcmError(
      'unavailable',
      `${hostname()} finds no primary to ask for its rules for clients. Run: pgcm status`,
    );
  const login = {
    socketDir: reading.route.address,
    port: config['probe-port'],
    user: config['probe-user'],
    password: config['probe-password'],
    database: config['probe-database'],
    tls: await postgresTls(config),
    timeout: 15_000,
  };
  return withConnection(login, login.timeout, signal, async (primary) => {
    const [row] = await primary.query(HAS_RULES_FUNCTION);
    return row?.['found'] === true ? askRules(primary) : undefined;
  });
}
