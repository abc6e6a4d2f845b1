import { EtcdLoginStore } from '../../adapters/etcd/stores/hosts/login-store.js';
import { withConnection } from '../../adapters/postgres/client/connection.js';
import { keepHostRoles } from '../../adapters/postgres/roles/host-roles.js';
import { describeError } from '../../domain/errors.js';
import { HostRoleKeeper } from '../../member/duties/host-role-keeper.js';
import { reading } from '../../setup/programs/etcd.js';
import { serviceHostKeeper, type ServiceHostParts } from './service-hosts.js';

/** What a round has not done by then, the next one does. */
const ROUND_LIMIT = 15_000;

export function hostRoleKeeper(parts: ServiceHostParts): HostRoleKeeper {
  const { etcd, options, log } = parts;
  const admitHosts = serviceHostKeeper(parts);
  return new HostRoleKeeper({
    follow: (onChange, signal) => new EtcdLoginStore(etcd).follow(onChange, { ...reading, log }, signal),
    apply: (logins, mayWrite, signal) =>
      withConnection(options.local, ROUND_LIMIT, signal, async (session, on) => {
        const { done, problems } = await keepHostRoles(session, logins, mayWrite);
        try {
          if (mayWrite) await admitHosts(session, logins, on);
          return { done, problems };
        } catch (error) {
          return {
            done,
            problems: [...problems, `admit the hosts to the services: ${describeError(error)}`],
          };
        }
      }),
    log,
  });
}
