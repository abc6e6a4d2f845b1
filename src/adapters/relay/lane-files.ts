import { stat } from 'node:fs/promises';
import { createSecureContext } from 'node:tls';
import type { LaneOrders } from '../../domain/relay/control.js';
import type { LaneRoute } from '../../domain/relay/lanes.js';
import { usersIn } from '../../domain/routing/client-names.js';
import { ifExists } from '../../util/files/if-exists.js';
import { LARGE_FILE, readUserBytes } from '../../util/files/user-file.js';

/** The relay can read none of PgBouncer's files, so the proxy sends it what they say. */

type Settings = LaneRoute['settings'];

const TLS_FILES = ['ca', 'cert', 'key'] as const;

function modeOf(settings: Settings): string {
  const mode = settings['server_tls_sslmode']?.toLowerCase() ?? 'prefer';
  return mode === 'allow' ? 'prefer' : mode;
}

const tlsFiles = (settings: Settings): readonly (readonly [name: string, path: string])[] =>
  TLS_FILES.map((name) => [name, settings[`server_tls_${name}_file`] ?? ''] as const).filter(
    ([, path]) => path !== '' && modeOf(settings) !== 'disable',
  );

/** Changes if `readLaneFiles` must read other files. */
export const namesOfFiles = (settings: Settings): string =>
  JSON.stringify([modeOf(settings), settings['auth_file'], tlsFiles(settings)]);

/** Changes if one of the files does. */
export async function versionOfFiles(settings: Settings): Promise<string> {
  const paths = [settings['auth_file'] ?? '', ...tlsFiles(settings).map(([, path]) => path)];
  const found = await Promise.all(paths.map((path) => ifExists(stat(path))));
  return namesOfFiles(settings) + found.map((one) => `${one?.ino ?? ''}:${one?.ctimeMs ?? ''}`).join();
}

/** @param admin the user of PgBouncer's console, whose password the relay does not need */
export async function readLaneFiles(
  settings: Settings,
  admin: string,
  signal: AbortSignal,
): Promise<Required<Pick<LaneOrders, 'tls' | 'secrets'>>> {
  const read = async (path: string): Promise<string> =>
    (await readUserBytes(path, { limit: LARGE_FILE, signal })).toString('latin1');
  const texts = await Promise.all(tlsFiles(settings).map(async ([name, path]) => [name, await read(path)]));
  const pems = Object.fromEntries(texts) as Record<string, string>;
  // Throws what the relay would.
  createSecureContext(pems);
  const tls = { mode: modeOf(settings), ...pems };
  const users = (await ifExists(read(settings['auth_file'] ?? ''))) ?? '';
  const secrets = usersIn(users).map(({ name, secret }) => [name, secret] as const);
  return { tls, secrets: secrets.filter(([role]) => role !== admin) };
}

/** With Linux's defaults, as in PgBouncer. */
export function keepAliveOf(settings: Settings): Required<LaneOrders>['keepAlive'] {
  const of = (name: string, usual: number): number => Number(settings[`tcp_keep${name}`]) || usual;
  return { initialDelay: of('idle', 7_200) * 1_000, interval: of('intvl', 75) * 1_000, count: of('cnt', 9) };
}
