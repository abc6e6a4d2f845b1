import { EtcdLoginStore } from '../../adapters/etcd/stores/hosts/login-store.js';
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
  const { etcd, options, log } = parts;
  const admitHosts = serviceHostKeeper(parts);
  const keep = async (
    session: Session,
    logins: HostLogins,
    mayWrite: boolean,
    signal: AbortSignal,
  ): Promise<KeptRoles> => {
    const { done, problems } = await keepHostRoles(session, logins, mayWrite);
    try {
      if (mayWrite) await admitHosts(session, logins, signal);
      return { done, problems };
    } catch (error) {
      return { done, problems: [...problems, `admit the hosts to the services: ${describeError(error)}`] };
    }
  };
  return new HostRoleKeeper({
    follow: (onChange, signal) => new EtcdLoginStore(etcd).follow(onChange, { ...reading, log }, signal),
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
