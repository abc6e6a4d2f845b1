import { createHash } from 'node:crypto';
import { hostname } from 'node:os';
import { withText } from '../../config/toml-text.js';
import { HOST_ROLE, PROXY_ROLE } from '../../domain/cluster/host-logins.js';
import type { Milliseconds } from '../../domain/time.js';
import { askClients } from '../../adapters/postgres/client/clients.js';
import { scramHash } from '../../util/crypto/scram.js';
import { newPassword } from '../certificates/cluster-secrets.js';
import { places } from '../places.js';
import { editConfig } from '../programs/config-edit.js';
import { insist } from '../steps.js';
import { groupReadable, type System } from '../system.js';
import { memberLogin, type OwnLogin } from './own-login.js';
import { onPrimary, proxyConfig, type ThisProxy } from './primary-login.js';
import { EtcdLoginStore } from '../../adapters/etcd/stores/hosts/login-store.js';

/** The next password, from before the cluster knows it until the proxy uses it. */
export const NEXT_PASSWORD = `${places.proxyPassword}.next`;

const ROLE_LIMIT: Milliseconds = 60_000;

/** The same password always gives the same hash, so that a repeated run changes nothing. */
export const hashOfPassword = (password: string): string =>
  scramHash(password, createHash('sha256').update(`salt ${password}`).digest().toString('base64', 0, 16));

/** A site may have given its proxy a role of its own. */
export const isManaged = (probeUser: string): boolean =>
  probeUser === PROXY_ROLE || HOST_ROLE.test(probeUser);

/** Whether `pgcm init` has ended here before. Only `pgcm update-setup` changes such a host's role. */
export const isSetUp = (system: System): Promise<boolean> =>
  system.succeeds('systemctl', ['is-enabled', '--quiet', 'pgcm-join.socket']);

/**
 * Makes the proxy of this host log in with a role of its own. The password never leaves the host, and the proxy keeps
 * its earlier login until the new one works. It is safe to repeat this.
 * @throws PgcmError `timed-out` if the new login does not work
 */
export async function takeOwnRole(given: ThisProxy, login: OwnLogin): Promise<void> {
  const { system, signal } = given;
  const config = await proxyConfig(signal);
  if (isManaged(config['probe-user'])) {
    const own = config['probe-user'] === PROXY_ROLE ? undefined : config['probe-password'];
    const password = (await system.read(NEXT_PASSWORD))?.trim() || own || newPassword();
    await system.write(NEXT_PASSWORD, `${password}\n`, groupReadable);
    const { role: user } = await login({ hash: hashOfPassword(password) });
    const works = async (): Promise<boolean> => {
      await onPrimary(given, config, { user, password }, (primary) => askClients(primary, user));
      return true;
    };
    const advice = `The primary creates that role, unless it has an earlier release of pgcm. Its pg_hba.conf must admit +${PROXY_ROLE}. Run there: journalctl --unit pgcm-supervise`;
    await insist(`logging in from ${hostname()} as ${user}`, ROLE_LIMIT, works, advice, signal);
    await system.write(places.proxyPassword, `${password}\n`, groupReadable);
    const options = {
      'probe-user': user,
      'probe-password': undefined,
      'probe-password-file': places.proxyPassword,
    };
    await editConfig(system, (text) =>
      Object.entries(options).reduce((edited, [option, value]) => withText(edited, option, value), text),
    );
    await system.run('systemctl', ['try-restart', 'pgcm-proxy']);
  }
  await login({ state: 'own' });
  await system.removeFile(NEXT_PASSWORD);
}

/** For a database host that returns. It may have another name now, or `pgcm remove` may have revoked its role. */
export async function keepOwnRole(given: ThisProxy, name: string): Promise<void> {
  const isShared = (await proxyConfig(given.signal))['probe-user'] === PROXY_ROLE;
  if (isShared && !(await new EtcdLoginStore(given.etcd).isSharedClosed(given.signal))) return;
  await takeOwnRole(given, memberLogin(given, name));
}

/**
 * Gives a new database host the shared login, if no host of the cluster has a role yet. Its primary may have a release
 * that creates none.
 * @returns false if the host needs a role of its own
 */
export async function takeSharedLogin(given: ThisProxy, password: string): Promise<boolean> {
  const { etcd, system, signal } = given;
  const { hosts, isSharedClosed } = await new EtcdLoginStore(etcd).read(signal);
  if (isSharedClosed || hosts.some(({ hash }) => hash !== undefined)) return false;
  await system.write(places.proxyPassword, `${password}\n`, groupReadable);
  return true;
}
