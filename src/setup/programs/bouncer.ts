import { lstat } from 'node:fs/promises';
import { hostname } from 'node:os';
import { readGuarded } from '../../util/files/guarded-paths.js';
import type { ProxyState } from '../../domain/cluster/switchover.js';
import { withListenAddr } from './listen.js';
import { EtcdProxyRegistry } from '../../adapters/etcd/stores/cluster/proxy-registry.js';
import { PgBouncer } from '../../adapters/pgbouncer/console.js';
import { servesNobody } from '../../adapters/pgbouncer/ini.js';
import { editable } from '../../util/files/editable-text.js';
import { removeFile } from '../../util/files/folders.js';
import { ifExists } from '../../util/files/if-exists.js';
import { packageFile } from '../../util/files/package-root.js';
import { withBouncerAccess } from './bouncer-access.js';
import { admissionIn, firstBouncerRules } from './bouncer-rules.js';
import { newPassword, readSecrets, type Place } from '../certificates/cluster-secrets.js';
import { withText } from '../../config/toml-text.js';
import { editConfig } from './config-edit.js';
import { bouncerTemplate, withServerPort } from './configuration.js';
import { configuredEndpoints, pooledEndpoint, type LocalEndpoint } from './endpoints.js';
import { reading, withEtcd } from './etcd.js';
import { signLocalCertificate } from '../certificates/identity.js';
import type { InitOptions } from '../init/init-options.js';
import { firstHostName } from '../host-name.js';
import { places, ports } from '../places.js';
import { readAs } from './postgres-files.js';
import { sql } from './postgres.js';
import { serverEffort } from './postmaster.js';
import { insist } from '../steps.js';
import { HAS_RULES_FUNCTION } from '../../adapters/postgres/roles/rules-function.js';
import { withClientRules } from '../takeover/client-rules.js';
import { keepCopy } from '../takeover/copies.js';
import { groupReadable, worldReadable, type System } from '../system.js';
import { packagedServer } from '../packaging/local.js';
import { platform } from '../../util/this-platform.js';
import { forPlatform } from '../../domain/platform/platforms.js';

const PROXY_ADVICE = 'Look at the log of pgcm proxy: journalctl --unit pgcm-proxy';

/** `pgcm proxy` writes into this folder, and PgBouncer reads it. */
const folder = { owner: 'pgcm-proxy:postgres', mode: 0o2750 };
const file = { owner: 'pgcm-proxy:postgres', mode: 0o640 };

/** Returns pgcm's password for the admin console of the local PgBouncer. Generates the password on first use. */
export async function bouncerPassword(system: System): Promise<string> {
  const password = (await system.read(places.bouncerPassword))?.trim() ?? newPassword();
  await system.write(places.bouncerPassword, `${password}\n`, groupReadable);
  return password;
}

/** The admin console of a PgBouncer of this host. */
export async function localBouncer(system: System, port: number = ports.bouncer): Promise<PgBouncer> {
  return new PgBouncer({
    socketDir: '/var/run/postgresql',
    port,
    user: 'pgbouncer',
    password: await bouncerPassword(system),
    database: 'pgbouncer',
    timeout: 5_000,
  });
}

/** Returns the template that this build writes for a new host. @param port the port of PostgreSQL */
export async function newTemplate(host: 'database' | 'app', port: number): Promise<string> {
  const example = (await readGuarded(packageFile('templates', 'pgbouncer.ini.template'))).toString();
  // A log file on a disk that hangs would stop PgBouncer. The journal gets the same lines, through a buffer.
  return bouncerTemplate(example, host, port).replace(/^logfile = .*\n/m, '');
}

/**
 * Starts `pgcm proxy`, and the PgBouncer of each endpoint with the configuration that the proxy writes. An existing
 * pgbouncer.ini.template is not overwritten.
 * @param port the port of PostgreSQL
 */
export async function startBouncer(
  system: System,
  host: 'database' | 'app',
  port: number,
  signal: AbortSignal,
  listen?: InitOptions['listen'],
): Promise<void> {
  await system.folder(places.bouncer, folder);
  if (host === 'app') await signLocalCertificate(system, signal);
  await adaptEarlierTemplate(system, port);
  const usual = await newTemplate(host, port);
  // A database host must not begin with all addresses. An application host must not open any before it has the rules.
  await writeTemplate(
    system,
    listen && host === 'database' ? withListenAddr(usual, listen.addresses) : usual,
    signal,
  );
  await installDropIn(system);
  if (await pooledAnswers(system, signal)) await system.enable('pgcm-proxy');
  else await takeOverPooled(system, signal);
  for (const endpoint of await configuredEndpoints(signal)) await startEndpoint(system, endpoint, signal);
  await listen?.apply();
}

/** PgBouncer checks the cluster's rules, even with a template from an earlier cluster. */
async function writeTemplate(system: System, usual: string, signal: AbortSignal): Promise<void> {
  const path = places.bouncerTemplate;
  const secrets = await readSecrets(system);
  const bouncer = secrets?.bouncer;
  const fresh = bouncer === undefined ? usual : withBouncerAccess(usual, bouncer);
  if (bouncer?.rules !== undefined) {
    await system.create(places.siteBouncerRules, bouncer.rules, file);
    return system.create(path, fresh, file);
  }
  const admission = admissionIn((await system.read(path)) ?? fresh);
  const checksRules =
    admission === 'rules' ||
    secrets?.takeover !== undefined ||
    bouncer?.authType === 'hba' ||
    // A host that serves clients already is closed by `pgcm update-setup`, which first shows who would be refused.
    (admission === 'password' &&
      !(await system.isActive('pgcm-proxy')) &&
      (secrets === undefined || (await offersRules(system, secrets.place, signal))));
  if (!checksRules) return system.create(path, fresh, file);
  await system.create(places.bouncerRules, await firstBouncerRules(system), file);
  await editConfig(system, (config) => withText(config, 'pgbouncer-hba-file', places.bouncerRules));
  await system.create(path, withClientRules(fresh), file);
  await editTemplate(system, withClientRules);
}

/** Without the cluster's rules, the PgBouncer of a database host would refuse all clients of its load balancer. */
async function offersRules(system: System, place: Place, signal: AbortSignal): Promise<boolean> {
  let answer = '';
  await insist(
    'waiting until PostgreSQL on this host accepts connections',
    { gauge: serverEffort(system, place.dataDirectory) },
    async () => (answer = await sql(system, place, HAS_RULES_FUNCTION)) !== '',
    'Look at the log: journalctl --unit pgcm-supervise',
    signal,
  );
  return answer === 't';
}

/** `pgcm leave` keeps the template, and the next cluster of this host may have another port. */
async function adaptEarlierTemplate(system: System, port: number): Promise<void> {
  const text = (await system.read(places.bouncerTemplate)) ?? '';
  if (withServerPort(text, port) !== text && !(await system.isActive('pgcm-proxy')))
    await editTemplate(system, (earlier) => withServerPort(earlier, port));
}

async function editTemplate(system: System, change: (text: string) => string): Promise<void> {
  const path = places.bouncerTemplate;
  const template = editable(await readAs(system, 'pgcm-proxy', path));
  const changed = change(template.text);
  if (changed === template.text) return;
  await keepCopy(system, path, 'pgcm-proxy');
  await system.write(path, template.toBytes(changed), file);
}

/** Gives pgbouncer.service enough open files from its next start on, and decides how it restarts. */
export async function installDropIn(system: System): Promise<void> {
  const settings = (await readGuarded(packageFile('systemd', 'pgbouncer.conf'))).toString();
  await system.write(
    places.bouncerDropIn,
    forPlatform(settings, platform) + platform.pgbouncerUnitSettings,
    worldReadable,
  );
  await packagedServer.guardBouncer?.(system);
  await system.run('systemctl', ['daemon-reload']);
}

/**
 * Debian's default PgBouncer configuration has no admin password, so pgcm cannot control this PgBouncer yet. Keeps a
 * copy of that configuration, and lets the proxy write a new one.
 */
async function takeOverPooled(system: System, signal: AbortSignal): Promise<void> {
  const { ini, unit } = pooledEndpoint;
  const users = `"pgbouncer" "${await bouncerPassword(system)}"\n`;
  // After an interruption, or in a host's second cluster, these files are pgcm's own.
  for (const path of [ini, places.bouncerUsers]) {
    if (await isSitesOwn(path)) await keepCopy(system, path, 'root');
  }
  await system.run('systemctl', ['enable', '--quiet', unit]);
  // It would refuse every login of the proxy. One that may have clients serves them until its restart.
  const present = await system.read(ini);
  if (present !== undefined && servesNobody(present)) await system.run('systemctl', ['stop', unit]);
  await removeFile(ini);
  await system.write(places.bouncerUsers, users, file);
  await system.enable('pgcm-proxy');
  await untilWritten(system, pooledEndpoint, signal);
  await system.run('systemctl', ['restart', unit]);
  const advice = 'Look at its log: journalctl --unit pgbouncer';
  await insist('starting PgBouncer', 30_000, () => pooledAnswers(system, signal), advice, signal);
}

/** Empties the list of users that `pgcm proxy` has written, because it has passwords. */
export async function forgetUsers(system: System): Promise<void> {
  const path = places.bouncerUsers;
  if ((await system.exists(path)) && !(await isSitesOwn(path))) await system.write(path, '', file);
}

/** Whether this file in PgBouncer's folder exists, and `pgcm proxy` has not written it. */
async function isSitesOwn(path: string): Promise<boolean> {
  const [found, folder] = [await ifExists(lstat(path)), await lstat(places.bouncer)];
  return found !== undefined && found.uid !== folder.uid;
}

/** Starts the PgBouncer of an extra endpoint, now and at every boot. The proxy must be running. */
export async function startEndpoint(
  system: System,
  endpoint: LocalEndpoint,
  signal: AbortSignal,
): Promise<void> {
  await untilWritten(system, endpoint, signal);
  await system.enable(endpoint.unit);
}

async function pooledAnswers(system: System, signal: AbortSignal): Promise<boolean> {
  return (await localBouncer(system)).databases(signal).then(() => true, () => false); // oxfmt-ignore
}

function untilWritten(system: System, { ini }: LocalEndpoint, signal: AbortSignal): Promise<void> {
  const isWritten = async (): Promise<boolean> => (await system.read(ini)) !== undefined;
  return insist(`waiting until pgcm proxy has written ${ini}`, 30_000, isWritten, PROXY_ADVICE, signal);
}

/**
 * Waits until the proxy of this host reports in etcd that its PgBouncer works. The proxy can take a few seconds to
 * notice that PgBouncer has started. Without this wait, a login or a `pgcm failover` right afterwards would fail.
 */
export async function waitForProxy(etcdEndpoints: readonly string[], given: InitOptions): Promise<void> {
  const { log, signal } = given;
  const names = [hostname(), await firstHostName(given.host.name)];
  const isReadyHere = ({ host, route, error, bouncers, awaitsRoles }: ProxyState): boolean =>
    names.includes(host) &&
    route !== undefined &&
    error === '' &&
    awaitsRoles !== true &&
    bouncers.every((one) => one.error === '');
  await withEtcd(etcdEndpoints, given, (etcd) => {
    const registry = new EtcdProxyRegistry(etcd, reading, log);
    const isReady = async (): Promise<boolean> => (await registry.list(signal)).proxies.some(isReadyHere);
    return insist('waiting for pgcm proxy', 30_000, isReady, PROXY_ADVICE, signal);
  });
}
