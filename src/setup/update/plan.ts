import { mkdtemp, realpath, writeFile } from 'node:fs/promises';
import { hostname, tmpdir } from 'node:os';
import { join } from 'node:path';
import { readTomlFile } from '../../config/files.js';
import { loadConfig } from '../../config/load.js';
import type { Config } from '../../config/options.js';
import { describeError, hasCode, PgcmError } from '../../domain/errors.js';
import { PgBouncer } from '../../adapters/pgbouncer/console.js';
import { PgBouncerIni } from '../../adapters/pgbouncer/pgbouncer-ini.js';
import { encodeExactly } from '../../util/files/editable-text.js';
import { removeTree } from '../../util/files/folders.js';
import { newTemplate } from '../programs/bouncer.js';
import {
  extraEndpoints,
  extraEndpointsIn,
  pooledEndpoint,
  type LocalEndpoint,
} from '../programs/endpoints.js';
import { places } from '../places.js';
import type { System } from '../system.js';
import { withOptions } from './config-merge.js';
import { POOL_LIMITS, whyNoPoolLimit } from './pool-limit.js';
import { releasedTemplates } from './released-template.js';
import { pooledConsole, reachableFileLimit } from './running-bouncer.js';
import { RESET_SETTINGS, whyNoReset } from './session-reset.js';
import { readSiteFile, type SiteFile } from './site-file.js';
import { parseTemplate } from './template-entries.js';
import { mergeTemplate, type Merged } from './template-merge.js';

export interface FileUpdate extends Merged {
  readonly file: SiteFile;
}

/** What `pgcm update-setup` will make of the files of this host. */
export interface UpdatePlan {
  readonly host: 'database' | 'app';
  /** The options of `pgcm proxy` before the update. */
  readonly options: Config;
  readonly template: FileUpdate;
  readonly config: FileUpdate;
  /** The extra endpoints that are on after the update. */
  readonly endpoints: readonly LocalEndpoint[];
}

/** Files that PgBouncer needs beyond one for each client: for server connections, listening sockets and logs. */
const SPARE_FILES = 2_000;

/** Changes nothing. @throws PgcmError if the files of this host cannot be updated */
export async function planUpdate(system: System, signal: AbortSignal): Promise<UpdatePlan> {
  for (const path of [places.config, places.bouncerPassword]) {
    if ((await system.read(path)) !== undefined) continue;
    const why = `${path} is missing, so neither pgcm init nor pgcm join has set up ${hostname()}`;
    throw new PgcmError(
      'refused',
      `${why}. See "Update pgcm" in docs/install.md for how to do the same by hand`,
    );
  }
  const options = await proxyOptions(places.config, signal);
  const host = options['postgres-data-dir'] === '' ? 'app' : 'database';
  const template = await planTemplate(system, host, options, signal);
  return { host, options, template, ...(await planConfig(system, options, signal)) };
}

async function proxyOptions(file: string, signal: AbortSignal): Promise<Config> {
  const flags = new Map([['config-file', [file]]] as const);
  return (await loadConfig({ command: 'proxy', flags, env: {}, problems: [], signal })).config;
}

async function planTemplate(
  system: System,
  host: UpdatePlan['host'],
  options: Config,
  signal: AbortSignal,
): Promise<FileUpdate> {
  const file = await readSiteFile(options['pgbouncer-config-template-file']);
  const how = { configFile: options['pgbouncer-config-file'], timeout: 5_000, readers: [] };
  const check = (templateFile: string): Promise<unknown> =>
    PgBouncerIni.open({ ...how, templateFile }, signal);
  // The running proxy ignores a broken template, but would not start again with it.
  await check(file.path);
  const port = options['probe-port'];
  const [released, wanted] = [await releasedTemplates(host, port), await newTemplate(host, port)];
  const own = file.text;
  if (own.includes('\r') && !own.includes('\n')) {
    const why = 'its lines end with CR alone. Save it with LF as line end, and run this command again';
    throw new PgcmError('refused', `cannot update ${file.path} on ${hostname()}: ${why}`);
  }
  const [included, pinned] = [await includedBy(system, own), await pinnedByFileLimit(system, wanted)];
  if (!options['destroy-sockets']) {
    pinned.set(
      'tcp_user_timeout',
      'with destroy-sockets = false, nothing else closes busy connections to a lost host',
    );
  }
  // A PgBouncer that does not answer has no connections to lose.
  const inUse = await new PgBouncer(pooledConsole(options)).poolReader.countServers(signal).catch(() => 0);
  const limit = Number(/^max_db_connections = (\d+)/m.exec(wanted)?.[1]);
  const unsafe = whyNoPoolLimit([own, ...included.values()], inUse, limit);
  if (unsafe !== undefined) for (const name of POOL_LIMITS) pinned.set(name, unsafe);
  const undone = whyNoReset([own, ...included.values()]);
  if (undone !== undefined) for (const name of RESET_SETTINGS) pinned.set(name, undone);
  const merged = mergeTemplate({ own, released, wanted, included, pinned });
  await inTemporaryFile(merged.text, check);
  return { ...merged, file };
}

/** Reads the files that a template includes, directly or not, with the rights of PgBouncer. */
async function includedBy(system: System, template: string): Promise<ReadonlyMap<string, string>> {
  const files = new Map<string, string>();
  const paths = new Set(parseTemplate(template).includes);
  for (const path of paths) {
    const text = await system.run('cat', ['--', path], { as: 'postgres' });
    files.set(path, text);
    for (const inner of parseTemplate(text).includes) paths.add(inner);
  }
  return files;
}

/** A PgBouncer that runs out of files fails all its clients. So max_client_conn rises only if the limit can follow. */
async function pinnedByFileLimit(system: System, wanted: string): Promise<Map<string, string>> {
  const needed = Number(/^max_client_conn = (\d+)/m.exec(wanted)?.[1] ?? 0) + SPARE_FILES;
  const limit = await reachableFileLimit(system, pooledEndpoint.unit);
  if (limit >= needed) return new Map();
  const why = `PgBouncer may open only ${limit} files. Raise LimitNOFILE of pgbouncer.service to at least ${needed}, restart it, and run this command again`;
  return new Map([['max_client_conn', why]]);
}

async function planConfig(
  system: System,
  options: Config,
  signal: AbortSignal,
): Promise<Pick<UpdatePlan, 'config' | 'endpoints'>> {
  // Only root can put a link into this folder, so it is safe to follow.
  const file = await readSiteFile(await realpath(places.config));
  const { table } = await readTomlFile(places.config, signal);
  const [changed, kept, added] = [[] as string[], [] as string[], {} as Record<string, number>];
  for (const endpoint of extraEndpoints) {
    const { option, port, name } = endpoint;
    if (option in table) {
      if (table[option] !== port)
        kept.push(`${option} = ${JSON.stringify(table[option])}: this is your own value`);
      continue;
    }
    const text = withOptions(file.text, { ...added, [option]: port });
    const why = (await problemOfConfig(text, signal)) ?? (await obstacleTo(system, endpoint, options));
    if (why !== undefined) {
      kept.push(`${option} is not set, so the ${name} endpoint stays off: ${why}`);
      continue;
    }
    added[option] = port;
    changed.push(`added ${option} = ${port}`);
  }
  const config = { file, text: withOptions(file.text, added), changed, kept };
  return { config, endpoints: extraEndpointsIn({ ...table, ...added }) };
}

async function problemOfConfig(text: string, signal: AbortSignal): Promise<string | undefined> {
  try {
    await inTemporaryFile(text, (path) => proxyOptions(path, signal));
    return undefined;
  } catch (error) {
    if (hasCode(error, 'usage')) return describeError(error);
    throw error;
  }
}

/** The reason why the PgBouncer of a new endpoint would not start, if there is one. */
async function obstacleTo(
  system: System,
  { port, unit, ini }: LocalEndpoint,
  options: Config,
): Promise<string | undefined> {
  if (!options['pgbouncer-config-file'].startsWith(`${places.bouncer}/`)) {
    return `pgbouncer-config-file is not in ${places.bouncer}, where ${unit}.service expects ${ini}`;
  }
  if (await system.isActive(unit)) return undefined;
  const listeners = await system.run('ss', ['--no-header', '--listening', '--tcp', `sport = :${port}`]);
  if (listeners === '') return undefined;
  return `another program listens on port ${port}. Set the option to a free port, and run this command again`;
}

async function inTemporaryFile(text: string, use: (path: string) => Promise<unknown>): Promise<void> {
  const folder = await mkdtemp(join(tmpdir(), 'pgcm-update-'));
  try {
    const path = join(folder, 'updated');
    await writeFile(path, encodeExactly(text), { mode: 0o600 });
    await use(path);
  } finally {
    await removeTree(folder);
  }
}
