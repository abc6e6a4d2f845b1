import { createHash } from 'node:crypto';
import { firstList, hostLabelOf, type HostLists, type HostLogin } from '../../domain/cluster/host-logins.js';
import { PgcmError } from '../../domain/errors.js';
import { EtcdLoginStore } from '../../adapters/etcd/stores/hosts/login-store.js';
import { isNamed, nameIn } from '../join/app-names.js';
import { hostStore, isRemovedApp, readRoster, registryOf, type EtcdAccess } from '../programs/roster.js';

/** What a database host does with the records of the hosts' roles. The primary applies them to PostgreSQL. */

export type LoginOwner = Pick<HostLogin, 'kind' | 'identity'>;

/** What a host may change in its own record. An empty wish only reads it. */
export interface LoginWish {
  readonly hash?: string | undefined;
  readonly state?: 'own' | 'left' | undefined;
}

export const hostNameOf = ({ kind, identity }: LoginOwner): string =>
  kind === 'app' ? nameIn(identity) : identity;

export const isLoginOf = ({ kind, identity }: LoginOwner, name: string): boolean =>
  kind === 'app' ? isNamed(identity, name) : identity === name;

/** The end of the role's name is too long for a host to match by its choice of a key. */
function newLogin({ kind, identity }: LoginOwner, inherited?: HostLists): HostLogin {
  const name = hostNameOf({ kind, identity });
  const end = createHash('sha256').update(`${kind}/${identity}`).digest('hex').slice(0, 16);
  return {
    kind,
    identity,
    role: `pgcm_host_${hostLabelOf(name)}_${end}`,
    serves: firstList(kind, name, inherited),
    state: 'shared',
  };
}

export async function setServed(
  { etcd }: EtcdAccess,
  host: LoginOwner,
  serves: readonly string[],
  signal: AbortSignal,
): Promise<void> {
  await new EtcdLoginStore(etcd).change(host, (known) => ({ ...(known ?? newLogin(host)), serves }), signal);
}

/** @throws PgcmError `refused` if the host has left */
export async function grantWish(
  access: EtcdAccess,
  host: LoginOwner,
  { hash, state }: LoginWish,
  signal: AbortSignal,
): Promise<HostLogin> {
  const store = new EtcdLoginStore(access.etcd);
  const fresh = newLogin(host, await store.inherited(signal));
  const change = (known: HostLogin = fresh): HostLogin => {
    if (state === 'left') return { ...known, hash: undefined, state };
    if (known.state !== 'left') return { ...known, hash: hash ?? known.hash, state: state ?? known.state };
    const name = hostNameOf(host);
    throw new PgcmError(
      'refused',
      `${name} has left the cluster. Run on ${name}: pgcm leave. Then run on a database host: pgcm remove ${name}, and join again`,
    );
  };
  if (hash !== undefined || state !== undefined) await store.change(host, change, signal);
  if (state !== undefined) await closeSharedIfUnused(access, signal);
  return (await store.get(host, signal)) ?? fresh;
}

/** The record of each host that has a proxy, or the one that it would get. */
export async function allLogins(access: EtcdAccess, signal: AbortSignal): Promise<readonly HostLogin[]> {
  const records = await hostStore(access).read(signal);
  const { members, apps } = await readRoster(access, records, signal);
  const store = new EtcdLoginStore(access.etcd);
  const [{ hosts }, inherited] = [await store.read(signal), await store.inherited(signal)];
  const stored = new Map(hosts.map((one) => [one.role, one]));
  return [
    ...members.map(({ name }) => newLogin({ kind: 'database', identity: name }, inherited)),
    ...apps
      .filter((app) => !isRemovedApp(records, app))
      .map((identity) => newLogin({ kind: 'app', identity }, inherited)),
  ].map((fresh) => stored.get(fresh.role) ?? fresh);
}

/**
 * Ends the login that all hosts of an earlier release share, as soon as none needs it.
 * @returns the names of the hosts that still do
 */
export async function closeSharedIfUnused(
  access: EtcdAccess,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const { etcd, isExternalEtcd, log } = access;
  const store = new EtcdLoginStore(etcd);
  if (await store.isSharedClosed(signal)) return [];
  const logins = await allLogins(access, signal);
  // With an external etcd, only its proxy shows an application host that version 0.1.0 admitted.
  const proxies = isExternalEtcd ? await registryOf({ etcd, log }).seen(signal) : [];
  const { hosts } = await store.read(signal);
  const isKnown = (name: string): boolean => [...logins, ...hosts].some((one) => isLoginOf(one, name));
  const waiting = [
    ...logins.filter(({ state }) => state === 'shared').map(hostNameOf),
    ...proxies.flatMap(({ id, member }) => (isKnown(member || id) ? [] : [id])),
  ];
  if (waiting.length === 0 && logins.length > 0) await store.closeShared(signal);
  return waiting;
}
