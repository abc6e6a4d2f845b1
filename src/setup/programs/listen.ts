import { hostname } from 'node:os';
import { writeFile } from 'node:fs/promises';
import { isIP } from 'node:net';
import { isDeepStrictEqual } from 'node:util';
import { withList, withText } from '../../config/toml-text.js';
import { hostIn } from '../../domain/address.js';
import { PgcmError } from '../../domain/errors.js';
import { linesOf, settingsOf, withSettings } from '../../adapters/pgbouncer/endpoints/derive.js';
import { firstBouncerRules } from './bouncer-rules.js';
import { listenAddrOf, singleAddresses } from '../../adapters/pgbouncer/listen-addr.js';
import { places, ports } from '../places.js';
import { insist } from '../steps.js';
import { worldReadable, type System } from '../system.js';
import { withClientRules, withoutClientRules } from '../takeover/client-rules.js';
import { readSiteFile } from '../update/site-file.js';
import { editConfig } from './config-edit.js';
import type { LocalEndpoint } from './endpoints.js';

/** Chooses the addresses of this host's endpoints. */

export interface ListenWish {
  /** The value of the option `listen`. */
  readonly listen: readonly string[];
  /** Whether PgBouncer must begin, or cease, to check the rules of pg_hba.conf. Undefined changes nothing. */
  readonly needsRules: boolean | undefined;
  readonly endpoints: readonly LocalEndpoint[];
}

/** The addresses on which PgBouncer or pgcm listens on this port, sorted. 0.0.0.0 and 127.0.0.1 stand for both families. */
export async function boundAddresses(system: System, port: number): Promise<readonly string[]> {
  const all = await system.run('ss', ['-Hltnp', `sport = :${port}`]);
  // A load balancer on this host may use PgBouncer's port on another address.
  const sockets = port === ports.endpointChecks ? all : all.replace(/^.*users:\(\("(?!pgbouncer").*/gm, '');
  const found = (sockets.match(new RegExp(`\\S+:${port}(?=\\s)`, 'g')) ?? []).map(hostIn);
  const alike: Partial<Record<string, string>> = { '*': '0.0.0.0', '::': '0.0.0.0', '::1': '127.0.0.1' };
  return [...new Set(found.map((one) => alike[one] ?? one))].sort();
}

export function withListenAddr(template: string, listen: readonly string[]): string {
  const value = listenAddrOf(listen);
  if (settingsOf(template)['listen_addr'] === value) return template;
  const isOnlyOne = linesOf(template).filter(({ entry }) => entry?.key === 'listen_addr').length === 1;
  return isOnlyOne && !/^\s*%include/m.test(template)
    ? template.replace(/^[ \t]*listen_addr\s*=.*/m, `listen_addr = ${value}`)
    : withSettings(template, { listen_addr: value }, 'Written by pgcm listen.');
}

export function withListen(config: string, listen: readonly string[]): string {
  return withList(withText(config, 'listen', ''), 'listen', listen);
}

/**
 * Writes the files, and restarts what does not listen as they say. So a second run completes an interrupted one.
 * @returns whether anything has changed
 */
export async function applyListen(
  system: System,
  wish: ListenWish,
  say: (text: string) => void,
  signal: AbortSignal,
): Promise<boolean> {
  const { listen, endpoints } = wish;
  const isAll = listen.includes('*');
  const outer = isAll ? ['0.0.0.0'] : singleAddresses(listen);
  const isOn = async (port: number, addresses: readonly string[]): Promise<boolean> =>
    isDeepStrictEqual(await boundAddresses(system, port), addresses.toSorted());
  const listens = ({ port }: LocalEndpoint): Promise<boolean> =>
    isOn(port, isAll ? outer : ['127.0.0.1', ...outer]);

  await allowAbsentAddresses(system, nonlocalSettings(listen));
  const isProxyDue = (await writeFiles(system, wish)) || !(await isOn(ports.endpointChecks, outer));
  if (isProxyDue) await system.run('systemctl', ['restart', 'pgcm-proxy']);
  const due: LocalEndpoint[] = [];
  for (const endpoint of endpoints) if (!(await listens(endpoint))) due.push(endpoint);
  for (const { ini, name } of due) {
    const isWritten = async (): Promise<boolean> =>
      settingsOf((await system.read(ini)) ?? '')['listen_addr'] === listenAddrOf(listen);
    const advice = `${name === 'pooled' ? '' : `${name}.local.ini must not set listen_addr. `}${logOf('pgcm-proxy')}`;
    await insist(
      `waiting until pgcm proxy has written the addresses to ${ini}`,
      30_000,
      isWritten,
      advice,
      signal,
    );
  }
  if (due.length > 0) {
    say('Restarting PgBouncer. Its clients must reconnect once.');
    await system.run('systemctl', ['restart', ...due.map(({ unit }) => unit)]);
  }
  for (const one of due)
    await insist(
      `opening port ${one.port} on ${listenAddrOf(listen)}`,
      10_000,
      () => listens(one),
      logOf(one.unit),
      signal,
    );
  const answers = async (): Promise<boolean> => outer.length === 0 || isOn(ports.endpointChecks, outer);
  await insist(
    `opening port ${ports.endpointChecks} for health checks`,
    10_000,
    answers,
    logOf('pgcm-proxy'),
    signal,
  );
  return isProxyDue || due.length > 0;
}

const logOf = (unit: string): string => `To see why, run on ${hostname()}: journalctl --unit ${unit}`;

async function writeFiles(system: System, { listen, needsRules }: ListenWish): Promise<boolean> {
  const template = await readSiteFile(places.bouncerTemplate);
  if (needsRules === true)
    await system.create(places.bouncerRules, await firstBouncerRules(system), template.access);
  const file = needsRules === true ? places.bouncerRules : undefined;
  const isNewConfig = await editConfig(system, (config) =>
    withListen(needsRules === undefined ? config : withText(config, 'pgbouncer-hba-file', file), listen),
  );
  const checking = needsRules === true ? withClientRules : withoutClientRules;
  const text = withListenAddr(needsRules === undefined ? template.text : checking(template.text), listen);
  return (await system.write(template.path, template.toBytes(text), template.access)) || isNewConfig;
}

/** The sysctls that these addresses need. */
const nonlocalSettings = (listen: readonly string[]): readonly string[] =>
  listen.includes('*')
    ? []
    : [...new Set(singleAddresses(listen).map((one) => `net.ipv${isIP(one)}.ip_nonlocal_bind`))];

const fileOf = (setting: string): string => `/proc/sys/${setting.replaceAll('.', '/')}`;

const isSet = async (system: System, setting: string): Promise<boolean> =>
  (await system.read(fileOf(setting)))?.trim() === '1';

function refuseSingleAddresses(setting: string, cause?: unknown): never {
  const text = `single addresses need ${setting} = 1, which cannot be set on ${hostname()}. Set it outside of this container, or use '*' and a firewall`;
  throw new PgcmError('refused', text, { cause });
}

/** Changes nothing. @throws PgcmError `refused` */
export async function requireBindable(system: System, listen: readonly string[]): Promise<void> {
  for (const setting of nonlocalSettings(listen))
    if (!(await isSet(system, setting)) && !(await system.succeeds('test', ['-w', fileOf(setting)])))
      refuseSingleAddresses(setting);
}

/** PgBouncer opens its ports only when it starts. A bridge, or an address from DHCP, may come later. */
async function allowAbsentAddresses(system: System, settings: readonly string[]): Promise<void> {
  // The running kernel keeps the setting, because another program may need it too.
  if (settings.length === 0) return system.removeFile(places.listenSysctl);
  for (const setting of settings)
    if (!(await isSet(system, setting)))
      await writeFile(fileOf(setting), '1').catch((cause: unknown) => refuseSingleAddresses(setting, cause));
  const header = '# Written by pgcm. Lets PgBouncer listen on an address that appears later.\n';
  await system.write(
    places.listenSysctl,
    header + settings.map((one) => `${one} = 1\n`).join(''),
    worldReadable,
  );
}
