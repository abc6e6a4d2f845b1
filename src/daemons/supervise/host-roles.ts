import type { Etcd } from '../../adapters/etcd/client/client.js';
import { EtcdLoginStore } from '../../adapters/etcd/stores/hosts/login-store.js';
import { withConnection, type PostgresOptions } from '../../adapters/postgres/client/connection.js';
import { keepHostRoles } from '../../adapters/postgres/roles/host-roles.js';
import type { Log } from '../../domain/log.js';
import { HostRoleKeeper } from '../../member/duties/host-role-keeper.js';
import { reading } from '../../setup/programs/etcd.js';

/** What a round has not done by then, the next one does. */
const ROUND_LIMIT = 15_000;

export function hostRoleKeeper(etcd: Etcd, local: PostgresOptions, log: Log): HostRoleKeeper {
  return new HostRoleKeeper({
    follow: (onChange, signal) => new EtcdLoginStore(etcd).follow(onChange, { ...reading, log }, signal),
    apply: (logins, mayWrite, signal) =>
      withConnection(local, ROUND_LIMIT, signal, (session) => keepHostRoles(session, logins, mayWrite)),
    log,
  });
}
