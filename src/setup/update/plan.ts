import { mkdtemp, realpath, writeFile } from 'node:fs/promises';
import { hostname, tmpdir } from 'node:os';
import { join } from 'node:path';
import { readTomlFile } from '../../config/files.js';
import { loadConfig } from '../../config/load.js';
import type { Config } from '../../config/options.js';
import { PgcmError } from '../../domain/errors.js';
import { settingsOf } from '../../adapters/pgbouncer/endpoints/derive.js';
import { PgBouncerIni } from '../../adapters/pgbouncer/pgbouncer-ini.js';
import { encodeExactly } from '../../util/files/editable-text.js';
import { removeTree } from '../../util/files/folders.js';
import { newTemplate } from '../programs/bouncer.js';
import { extraEndpoints, extraEndpointsIn, type LocalEndpoint } from '../programs/endpoints.js';
import { places } from '../places.js';
import type { System } from '../system.js';
import { releasedTemplates } from './released-template.js';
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
  /** `staysPooled`: it would give sessions, if the clients allowed that. */
  readonly template: FileUpdate & { readonly staysPooled?: boolean };
  readonly config: FileUpdate;
  /** The extra endpoints that are on. */
  readonly endpoints: readonly LocalEndpoint[];
}

/** Says why the clients of this host cannot be given sessions. */
export type PoolingCheck = (options: Config, signal: AbortSignal) => Promise<string | undefined>;

/** Changes nothing. @throws PgcmError if the files of this host cannot be updated */
export async function planUpdate(
  system: System,
  whyStayPooled: PoolingCheck,
  signal: AbortSignal,
): Promise<UpdatePlan> {
  for (const path of [places.config, places.bouncerPassword]) {
    if ((await system.read(path)) !== undefined) continue;
    const why = `${path} is missing, so neither pgcm init nor pgcm join has set up ${hostname()}`;
    throw new PgcmError(
      'refused',
      `${why}. See "Update pgcm" in docs/install.md for how to do the same by hand`,
    );
  }
  const flags = new Map([['config-file', [places.config]]] as const);
  const { config: options } = await loadConfig({ command: 'proxy', flags, env: {}, problems: [], signal });
  const host = options['postgres-data-dir'] === '' ? 'app' : 'database';
  const template = await planTemplate(system, host, options, whyStayPooled, signal);
  return { host, options, template, ...(await planConfig(signal)) };
}

async function planTemplate(
  system: System,
  host: UpdatePlan['host'],
  options: Config,
  whyStayPooled: PoolingCheck,
  signal: AbortSignal,
): Promise<UpdatePlan['template']> {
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
  const included = await includedBy(system, own);
  const undone = whyNoReset([own, ...included.values()]);
  const pinned = new Map(undone === undefined ? [] : RESET_SETTINGS.map((name) => [name, undone]));
  const merge = (): Merged => mergeTemplate({ own, released, wanted, included, pinned });
  const modeIn = (text: string): string | undefined => settingsOf(text)['pool_mode'];
  const isMoving = modeIn(merge().text) !== modeIn(own);
  const why =
    isMoving &&
    (included.size > 0 ? 'the relay cannot follow an %include' : await whyStayPooled(options, signal));
  if (why) pinned.set('pool_mode', why);
  const merged = merge();
  await inTemporaryFile(merged.text, check);
  return { ...merged, file, staysPooled: Boolean(why) };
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

async function planConfig(signal: AbortSignal): Promise<Pick<UpdatePlan, 'config' | 'endpoints'>> {
  // Only root can put a link into this folder, so it is safe to follow.
  const file = await readSiteFile(await realpath(places.config));
  const { table } = await readTomlFile(places.config, signal);
  const kept = extraEndpoints
    .filter(({ option }) => !(option in table))
    .map(
      ({ option, port, name }) =>
        `the ${name} endpoint is off. To turn it on, set ${option} = ${port} in this file, and run this command again`,
    );
  return { config: { file, text: file.text, changed: [], kept }, endpoints: extraEndpointsIn(table) };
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
