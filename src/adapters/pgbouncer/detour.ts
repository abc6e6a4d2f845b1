import { readFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type { ImportSource } from '../../domain/operations/import.js';
import type { RouteView } from '../../domain/routing/route-view.js';
import { writeConfigFile } from '../templates/replace-file.js';
import { linesOf, settingsOf, withSettings, type BouncerSettings } from './endpoints/derive.js';
import { parametersOf } from './ini-syntax.js';

/** What `pgcm import` changes in pgbouncer.ini. */

const bothAuthorities = (configFile: string): string => join(dirname(configFile), 'import-ca.crt');

const unquoted = (key: string): string => key.replace(/^"(.*)"$/, '$1');

/** Gives each imported database a line of its own, and points the lines to the source while that has the clients. */
export function withDetour(ini: string, { detour, host, members }: RouteView, configFile: string): string {
  if (detour === undefined) return ini;
  const { listed, to } = detour;
  const lines = linesOf(ini);
  const named = lines.flatMap(({ section, entry }) =>
    section === 'databases' && entry ? unquoted(entry.key) : [],
  );
  const own = new Set<string>([host, ...members.map(({ address }) => address)]);
  const redirected = (key: string, value: string): string | undefined => {
    const given = new Map(parametersOf(value));
    const isOfCluster = (given.get('host') ?? '').split(',').some((one) => own.has(one));
    const name = given.get('dbname') ?? unquoted(key);
    const sourceName = to?.sourceNames[to.databases.indexOf(name)];
    if (!isOfCluster || to === undefined || sourceName === undefined) return undefined;
    if (sourceName !== name) given.set('dbname', sourceName);
    given.set('host', to.host).set('port', String(to.port));
    return `${key} = ${[...given].map(([name, text]) => `${name}='${text.replaceAll("'", "''")}'`).join(' ')}`;
  };
  const changed = lines.flatMap(({ section, entry, text }) => {
    if (section !== 'databases' || entry === undefined) return text;
    const added = entry.key === '*' ? listed.filter((name) => !named.includes(name)) : [];
    return [
      redirected(entry.key, entry.value) ?? text,
      ...added.map((name) => redirected(name, entry.value) ?? `${name} = ${entry.value}`),
    ];
  });
  const tls = to === undefined ? {} : tlsFor(to, settingsOf(ini), configFile);
  const text = changed.join('\n');
  return Object.keys(tls).length === 0 ? text : withSettings(text, tls, 'For the source of pgcm import.');
}

const STRICTNESS: readonly string[] = ['prefer', 'require', 'verify-ca', 'verify-full'];

/** PgBouncer has one mode and one list of CAs for all servers. */
function tlsFor(
  { tls, authority }: ImportSource,
  settings: BouncerSettings,
  configFile: string,
): BouncerSettings {
  const possible = tls === 'disable' ? 'prefer' : tls;
  const isTooStrict =
    STRICTNESS.indexOf(String(settings['server_tls_sslmode']).toLowerCase()) > STRICTNESS.indexOf(possible);
  const hasList = authority !== '' && (settings['server_tls_ca_file'] ?? '') !== '';
  return {
    ...(isTooStrict && { server_tls_sslmode: possible }),
    ...(hasList && { server_tls_ca_file: bothAuthorities(configFile) }),
  };
}

/** Writes the list of CAs that `withDetour` names. @param ini the text without a detour */
export async function writeAuthorities(
  ini: string,
  authority: string,
  configFile: string,
  signal: AbortSignal,
): Promise<void> {
  const usual = settingsOf(ini)['server_tls_ca_file'] ?? '';
  if (authority === '' || usual === '') return;
  const text = `${await readFile(usual, { encoding: 'utf8', signal })}\n${authority}`;
  await writeConfigFile(bothAuthorities(configFile), text, signal, { attributes: { mode: 0o644 } });
}
