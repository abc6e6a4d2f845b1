import { proxyRegistry } from '../../daemons/parts.js';
import { isServed, type HostLogin } from '../../domain/cluster/host-logins.js';
import type { ProxyState } from '../../domain/cluster/switchover.js';
import { PgcmError } from '../../domain/errors.js';
import { PASSWORD_TYPES } from '../../setup/programs/bouncer-rules.js';
import { externalEtcdSettings } from '../../setup/programs/external-etcd.js';
import type { EtcdAccess } from '../../setup/programs/roster.js';
import { commandToServe } from '../../setup/roles/left-out.js';
import { allLogins, hostNameOf, isLoginOf } from '../../setup/roles/logins.js';
import type { Context, Opened } from '../operations/request.js';
import { tellProxies } from '../rules/confirm.js';
import type { DatabaseRun } from './cluster.js';

/** Which hosts' PgBouncers get a change, and the wait for them. */

export interface BouncerHost {
  readonly name: string;
  readonly login: HostLogin;
  /** Undefined while its proxy is down. */
  readonly proxy: string | undefined;
  readonly ignoresRules: boolean;
}

interface HostsRun extends Pick<Opened, 'etcd'> {
  readonly context: Context;
}

export const accessOf = ({ etcd, context: { config, log } }: HostsRun): EtcdAccess => ({
  etcd,
  log,
  isExternalEtcd: externalEtcdSettings(config) !== undefined,
});

export async function bouncerHosts(run: HostsRun): Promise<readonly BouncerHost[]> {
  const { config, log, signal } = run.context;
  const registry = proxyRegistry(run.etcd, config, log);
  const [logins, seen, { proxies }] = await Promise.all([
    allLogins(accessOf(run), signal),
    registry.seen(signal),
    registry.list(signal),
  ]);
  const running = new Map(proxies.map((one) => [one.id, one]));
  return logins
    .filter(({ state }) => state !== 'left')
    .map((login) => {
      const own = seen.filter(({ id, member }) => isLoginOf(login, member || id));
      const [proxy] = own.flatMap(({ id }) => running.get(id) ?? []);
      // A host whose proxy has never run has no PgBouncer yet.
      const isOpen = own.length > 0 && ignoresRules(login, proxy);
      return { name: hostNameOf(login), login, proxy: proxy?.id, ignoresRules: isOpen };
    });
}

/**
 * Whether a host's PgBouncers admit a client by its password alone, as before `pgcm update-setup`. If its proxy is down,
 * or does not report its template, the host's own role shows that this command has run there.
 */
export function ignoresRules(
  { state }: Pick<HostLogin, 'state'>,
  proxy: Pick<ProxyState, 'pools'> | undefined,
): boolean {
  const type = proxy?.pools?.template.find(({ name }) => name === 'auth_type')?.value;
  return type === undefined ? state !== 'own' : PASSWORD_TYPES.includes(type);
}

const listed = (hosts: readonly Pick<BouncerHost, 'name'>[]): string =>
  hosts.map(({ name }) => name).join(', ');

/**
 * PostgreSQL sees only the addresses of the PgBouncers. So only they can refuse one of their clients for its address.
 * @throws PgcmError `refused` if those of a host would not
 */
export function requireRuleChecks(
  hosts: readonly Pick<BouncerHost, 'name' | 'ignoresRules'>[],
  what = '--network',
): void {
  const open = hosts.filter((one) => one.ignoresRules);
  if (open.length === 0) return;
  throw new PgcmError(
    'refused',
    `${what} would not hold, because the PgBouncers of ${listed(open)} do not check the addresses of their clients. ` +
      'First run on the primary, and then there: pgcm update-setup',
  );
}

/** Says which hosts do not serve these ordinary roles, and how to change that. */
export function unservedNotes(hosts: readonly BouncerHost[], roles: readonly string[]): readonly string[] {
  return hosts.flatMap(({ name, login }) => {
    const missing = roles.filter((role) => login.state === 'own' && !isServed(login.serves, role, false));
    return missing.length === 0
      ? []
      : `${name} serves only the roles on its list. If it needs these, run: ${commandToServe(login, missing)}`;
  });
}

export function hostNotes(hosts: readonly BouncerHost[]): readonly string[] {
  const down = hosts.filter(({ proxy }) => proxy === undefined);
  const old = hosts.filter(({ proxy, login }) => proxy !== undefined && login.state !== 'own');
  return [
    ...(down.length === 0
      ? []
      : [`pgcm proxy is down on ${listed(down)}. PgBouncer gets the change there when it is back`]),
    ...(old.length === 0
      ? []
      : [`${listed(old)} cannot confirm a change until you run there: pgcm update-setup`]),
  ];
}

/**
 * Waits until the PgBouncers of the running proxies have the present roles and rules.
 * @param revision of the logins, which is all that a proxy of release 0.7.0 confirms, and only if it has its own role
 * @throws PgcmError `timed-out`
 */
export async function untilCopied(
  run: DatabaseRun,
  hosts: readonly BouncerHost[],
  revision: number,
  hasOnlyRules = false,
): Promise<void> {
  const late = await tellProxies(run, ({ id, loginsRevision = 0 }, hadRound) => {
    const confirms = hosts.some(({ proxy, login }) => proxy === id && login.state === 'own');
    return confirms ? loginsRevision >= revision && (hadRound || !hasOnlyRules) : hadRound;
  });
  if (late.length === 0) return;
  throw new PgcmError(
    'timed-out',
    `PostgreSQL has the change, but the PgBouncers of these hosts have not read it. They do so when they can. ${late.join('; ')}. See: pgcm status`,
  );
}
