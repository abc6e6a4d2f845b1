import { dirname, resolve } from 'node:path';
import { oneLine } from '../../domain/one-line.js';
import { singleNetwork } from '../../domain/address.js';
import { ownInterfaces } from '../../adapters/pgbouncer/hba.js';
import {
  acceptsBouncer,
  acceptsPassword,
  concernsRole,
  deciders,
  isIndirect,
  networksOf,
} from '../../util/rules/evaluate.js';
import { nameOf } from '../../util/rules/parse.js';
import { factsOf, type SiteRules } from '../../util/rules/site-rules.js';
import type { Host } from '../host.js';
import { places } from '../places.js';
import { psqlCommand, sql } from '../programs/postgres.js';
import { shellWord, type System } from '../system.js';
import { askSiteRules } from '../../adapters/postgres/roles/site-rules.js';
import { privilegedNotes } from '../roles/left-out.js';
import { itemsOf, type Existing } from './inspect.js';
import { shutOutNames } from './reserved-names.js';
import { platform } from '../../util/this-platform.js';
import { programOf } from '../programs/postmaster.js';

/** `false` stands for a caveat that does not apply. */
type Caveats = readonly (string | false)[];

/** Says what will not work after the takeover, and what to do about it. Returns '' if there is nothing to say. */
export async function describeCaveats(system: System, existing: Existing, host: Host): Promise<string> {
  const rules = await askSiteRules((query) => sql(system, existing.place, query));
  const caveats = [
    ...(await refusedRoles(system, existing, rules, host)),
    ...(await privilegedNotes(system, existing.place)),
    ...(await shutOutNames(system, existing)),
    ...uncheckedRules(rules),
    ...restarts(existing),
    ...(await foreignService(system, existing)),
    ...neededElsewhere(existing),
    ...lostInFailover(existing),
  ].filter((one) => one !== false);
  if (caveats.length === 0) return '';
  return `\nWhat does not work yet:\n${caveats.map((one) => `  - ${one.replaceAll('\n', '\n      ')}\n`).join('')}`;
}

const CLIENTS = `SELECT coalesce(json_agg(rolname ORDER BY rolname), '[]') FROM pg_authid
  WHERE rolcanlogin AND NOT rolsuper AND NOT rolreplication AND rolname !~ '^pgcm' AND rolpassword IS NOT NULL`;

const MOST_NAMES = 20;

function named(names: readonly string[]): string {
  const more = names.length - MOST_NAMES;
  return oneLine(names.slice(0, MOST_NAMES).join(', ')) + (more > 0 ? ` and ${more} more` : '');
}

async function refusedRoles(
  system: System,
  { place, files }: Existing,
  site: SiteRules,
  { address }: Host,
): Promise<readonly string[]> {
  const clients = JSON.parse(await sql(system, place, CLIENTS)) as readonly string[];
  const facts = { ...factsOf(site), interfaces: ownInterfaces() };
  // The entry `all` stands for a database that no rule names.
  const shown = site.rules.flatMap(({ databases }) =>
    databases.filter((one) => !isIndirect(one)).map(nameOf),
  );
  const databases = [...new Set([...shown, ...(site.names?.databases ?? [])])];
  const isAdmitted = (user: string): boolean => {
    const own = site.rules.filter((rule) => concernsRole(rule, user, facts));
    return databases.some((database) => {
      const certain = deciders(own, { user, database, address, usesTls: true }, facts).at(-1);
      return certain !== undefined && acceptsBouncer(certain);
    });
  };
  const refused = clients.filter((role) => !isAdmitted(role));
  if (clients.length === 0) return [];
  const lead =
    refused.length === 0
      ? 'PostgreSQL sees the address of PgBouncer, so pg_hba.conf must also admit your roles from each host that joins.'
      : `These roles cannot connect through PgBouncer, because pg_hba.conf does not admit them from ${address}: ${named(refused)}.`;
  return [
    `${lead}\npgcm adds no rule for your roles. To admit one, add a line for each host with a PgBouncer to ${files.hba}, on each database host:` +
      `\nhostssl  DATABASE  ROLE  ${singleNetwork(address)}  scram-sha-256\nThen run: ${psqlCommand(place)} -c 'SELECT pg_reload_conf()'`,
  ];
}

function uncheckedRules({ rules }: SiteRules): readonly string[] {
  const own = rules.filter(({ databases }) => databases.some((one) => one !== 'replication'));
  const methods = own
    .filter((rule) => !acceptsPassword(rule) && rule.method !== 'reject')
    .map(({ method }) => method);
  const hosts = own
    .filter((rule) => networksOf(rule, { interfaces: [] }) === undefined)
    .map(({ address }) => address);
  return [
    ...some(
      own.flatMap(({ method, line }) => (method === 'password' ? String(line) : [])),
      (all) =>
        `PgBouncer cannot send a password in clear text, which pg_hba.conf demands in line ${all}. Replace the method password with md5 there`,
    ),
    ...some(
      methods,
      (all) =>
        `PgBouncer checks only passwords. It refuses the clients for which pg_hba.conf demands ${all}. Let them connect directly: pgcm show-uri`,
    ),
    ...some(
      hosts,
      (all) =>
        `PgBouncer cannot check the host names in pg_hba.conf (${all}), and refuses clients in case of doubt. Replace the names with addresses`,
    ),
  ];
}

function some(names: readonly string[], say: (all: string) => string): readonly string[] {
  return names.length === 0 ? [] : [say(named([...new Set(names)]))];
}

/** Debian's service passes these only with the values that PostgreSQL would use anyway. */
const HARMLESS_OPTIONS =
  /^(config_file|hba_file|ident_file|data_directory|external_pid_file|max_stack_depth)$/;

function restarts({ settings, commandLine, files, place, postgres }: Existing): Caveats {
  const restart = `runuser -u postgres -- ${programOf(postgres, 'pg_ctl')} stop -D ${shellWord(place.dataDirectory)}`;
  const alter = (name: string, value: string): string =>
    `${psqlCommand(place)} -c 'ALTER SYSTEM SET ${name} = ${value}'`;
  // Each standby needs a slot and a sender, and one more of each while it copies the data.
  const tooLow = [
    ...(settings['wal_level'] === 'minimal' ? [alter('wal_level', 'replica')] : []),
    ...['max_wal_senders', 'max_replication_slots'].flatMap((name) =>
      Number(settings[name]) < 4 ? [alter(name, '16')] : [],
    ),
  ];
  const cannotRewind = settings['wal_log_hints'] !== 'on' && settings['data_checksums'] !== 'on';
  const again = `To restart PostgreSQL before other hosts join, stop it. pgcm starts it again, and clients must reconnect:\n${restart}`;
  return [
    tooLow.length > 0 &&
      `Two standbys cannot take a base backup of this server yet. Run:\n${tooLow.join('\n')}\n${again}`,
    cannotRewind &&
      'wal_log_hints is off, and the data has no checksums. If this server fails before its next restart, its repair needs a base backup.\n' +
        'pgcm turns wal_log_hints on at that restart. Once a second host has joined, this restarts it without errors for the clients of PgBouncer: pgcm failover',
    ...some(
      commandLine.filter((name) => !HARMLESS_OPTIONS.test(name)),
      (all) =>
        `pgcm starts PostgreSQL without the options of its present command line and environment. Put these settings into ${files.config}: ${all}`,
    ),
  ];
}

/** A unit of the site would stop the server without pgcm, and start it at the next boot. */
async function foreignService(system: System, { pid }: Existing): Promise<readonly string[]> {
  const unit = /\/system\.slice\/(?:.*\/)?([^/\n]*(?:postgres|pgsql)[^/\n]*\.service)$/m.exec(
    (await system.read(`/proc/${pid}/cgroup`)) ?? '',
  )?.[1];
  if (unit === undefined || platform.isPostgresUnit(unit)) return [];
  return [
    `${unit} has started this server, but only pgcm may start it from now on. Do not stop that unit, and run: systemctl disable ${shellWord(unit)}`,
  ];
}

/** `pgcm join` copies the data directory, and the .conf files in the folder of postgresql.conf. */
function neededElsewhere({ settings, lines, tablespaces, files, place }: Existing): Caveats {
  const isCopied = (path: string): boolean =>
    [place.dataDirectory, settings['data_directory']].some((data) => path.startsWith(`${data}/`)) ||
    (path.startsWith(`${dirname(files.config)}/`) && path.endsWith('.conf')) ||
    path === places.postgresSettings;
  const used = ['hba_file', 'ident_file', 'ssl_ca_file', 'ssl_crl_file'].map((name) => settings[name] ?? '');
  const paths = [...lines.map(({ file }) => file ?? ''), ...used]
    .filter((path) => path !== '')
    .map((path) => resolve(place.dataDirectory, path));
  const before = 'Before a database host joins,';
  return [
    ...some(
      paths.filter((path) => !isCopied(path)),
      (all) => `${before} copy these files to it: ${all}`,
    ),
    ...some(
      tablespaces,
      (all) => `${before} create these tablespace directories on it, empty and owned by postgres: ${all}`,
    ),
    ...some(
      itemsOf(settings['shared_preload_libraries'] ?? ''),
      (all) => `${before} install your extensions on it. PostgreSQL does not start without: ${all}`,
    ),
    settings['archive_mode'] !== 'off' &&
      `${before} make your archive_command work on it. Any host can become the primary`,
  ];
}

function lostInFailover({ settings, slots }: Existing): Caveats {
  const commit = settings['synchronous_commit'] ?? '';
  return [
    !['on', 'remote_apply'].includes(commit) &&
      `With synchronous_commit = ${commit}, a failover can lose acknowledged commits. Set it to on`,
    ...some(
      slots,
      (all) =>
        `These replication slots exist only on this host, so their consumers cannot follow the primary to another one: ${all}`,
    ),
  ];
}
