import { readFile, rename } from 'node:fs/promises';
import { hostname } from 'node:os';
import type { ProxyState } from '../domain/switchover.js';
import { EtcdProxyRegistry } from '../etcd/stores/proxy-registry.js';
import { PgBouncer } from '../pgbouncer/console.js';
import { packageFile } from '../util/package-root.js';
import { newPassword } from './cluster-secrets.js';
import { bouncerTemplate } from './configuration.js';
import { reading, withEtcd } from './etcd.js';
import type { InitOptions } from './init.js';
import { places, ports } from './places.js';
import { until } from './steps.js';
import { groupReadable, type System } from './system.js';

const INI = `${places.bouncer}/pgbouncer.ini`;
const USERS = `${places.bouncer}/userlist.txt`;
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

/** The PgBouncer of this host. */
export async function localBouncer(system: System): Promise<PgBouncer> {
  return new PgBouncer({
    ...{ socketDir: '/var/run/postgresql', port: ports.bouncer, user: 'pgbouncer' },
    ...{ password: await bouncerPassword(system), database: 'pgbouncer', timeout: 5_000 },
  });
}

/**
 * Starts `pgcm proxy`, and restarts PgBouncer with the configuration that the proxy writes. An existing
 * pgbouncer.ini.template is not overwritten.
 * @param port the port of PostgreSQL
 */
export async function startBouncer(
  system: System,
  host: 'database' | 'app',
  port: number,
  signal: AbortSignal,
): Promise<void> {
  const password = await bouncerPassword(system);
  await system.folder(places.bouncer, folder);
  const example = await readFile(packageFile('templates', 'pgbouncer.ini.template'), 'utf8');
  await system.create(`${INI}.template`, bouncerTemplate(example, host, port), file);
  const bouncer = await localBouncer(system);
  const isReady = (): Promise<boolean> => bouncer.databases(signal).then(() => true, () => false); // oxfmt-ignore
  if (await isReady()) return system.enable('pgcm-proxy');

  // Debian's default PgBouncer configuration has no admin password, so pgcm cannot control this PgBouncer yet.
  // Move that configuration aside, and let the proxy write a new one.
  if ((await system.read(INI)) !== undefined) await rename(INI, `${INI}.before-pgcm`);
  await system.write(USERS, `"pgbouncer" "${password}"\n`, file);
  await system.enable('pgcm-proxy');
  const isWritten = async (): Promise<boolean> => (await system.read(INI)) !== undefined;
  await until('waiting for the configuration of PgBouncer', 30_000, isWritten, PROXY_ADVICE, signal);
  await system.run('systemctl', ['enable', '--quiet', 'pgbouncer']);
  await system.run('systemctl', ['restart', 'pgbouncer']);
  await until('starting PgBouncer', 30_000, isReady, 'Look at its log: journalctl --unit pgbouncer', signal);
}

/**
 * Waits until the proxy of this host reports in etcd that its PgBouncer works. The proxy can take a few seconds to
 * notice that PgBouncer has started. Without this wait, a `pgcm failover` right after the setup would be refused.
 */
export async function waitForProxy(etcdEndpoints: readonly string[], given: InitOptions): Promise<void> {
  const { log, signal } = given;
  const isReadyHere = ({ host, route, error, bouncers }: ProxyState): boolean =>
    host === hostname() && route !== undefined && error === '' && bouncers.every((one) => one.error === '');
  await withEtcd(etcdEndpoints, given, (etcd) => {
    const registry = new EtcdProxyRegistry(etcd, reading, log);
    const isReady = async (): Promise<boolean> => (await registry.list(signal)).proxies.some(isReadyHere);
    return until('waiting for pgcm proxy', 30_000, isReady, PROXY_ADVICE, signal);
  });
}
