import { EtcdLoginStore } from '../../adapters/etcd/stores/hosts/login-store.js';
import { followLock } from '../../adapters/etcd/stores/switchover/lock-view.js';
import { keepServiceLimits } from '../../adapters/postgres/databases/limits.js';
import type { Session } from '../../adapters/postgres/client/connection.js';
import { withKeptLogin } from '../../adapters/postgres/client/round-login.js';
import { keepHostRoles, type KeptRoles } from '../../adapters/postgres/roles/host-roles.js';
import type { HostLogins } from '../../domain/cluster/host-logins.js';
import { describeError } from '../../domain/errors.js';
import { HostRoleKeeper } from '../../member/duties/host-role-keeper.js';
import { reading } from '../../setup/programs/etcd.js';
import { serviceHostKeeper, type ServiceHostParts } from './service-hosts.js';

/** What a round has not done by then, the next one does. */
const ROUND_LIMIT = 15_000;

export function hostRoleKeeper(parts: ServiceHostParts): HostRoleKeeper {
  const { etcd, config, options, log } = parts;
  let [isMoving, isLimiting] = [false, false];
  const admitHosts = serviceHostKeeper(parts);
  const keep = async (
    session: Session,
    logins: HostLogins,
    mayWrite: boolean,
    signal: AbortSignal,
  ): Promise<KeptRoles> => {
    const roles = await keepHostRoles(session, logins, mayWrite);
    const [done, problems] = [[...roles.done], [...roles.problems]];
    if (!mayWrite) return roles;
    const failed = (what: string) => (error: unknown) =>
      void problems.push(`${what}: ${describeError(error)}`);
    await keepServiceLimits(session, isMoving).then((limits) => {
      done.push(...limits.done);
      ({ isLimiting } = limits);
    }, failed('limit the connections of the services'));
    await admitHosts(session, logins, signal).catch(failed('admit the hosts to the services'));
    return { done, problems };
  };
  return new HostRoleKeeper({
    async follow(onChange, signal) {
      let latest: (() => HostLogins) | undefined;
      const onLock = (lock: unknown): void => {
        if (isMoving === (lock !== undefined)) return;
        isMoving = !isMoving;
        // The limits must be lifted before the sessions move, which can be within a second.
        if (isLimiting && latest !== undefined) onChange(latest);
      };
      await Promise.all([
        new EtcdLoginStore(etcd).follow((read) => onChange((latest = read)), { ...reading, log }, signal),
        followLock(etcd, config['etcd-postgres-master-key'], { ...reading, log }, onLock, signal),
      ]);
    },
    apply: (logins, mayWrite, signal) =>
      withKeptLogin(options.local, async (login) => {
        const kept = await login.step(
          signal,
          (session, on) => keep(session, logins, mayWrite, on),
          ROUND_LIMIT,
        );
        // A write leaves its settings in the session, and a standby has few rounds.
        if (!mayWrite || kept.done.length + kept.problems.length > 0) login.close();
        return kept;
      }),
    log,
  });
}
