import type { Hosts } from '../../playground/hosts/hosts.js';
import { readmeHosts } from '../../playground/hosts/installed.js';

/** The command that asks the etcd on pg01 with the certificate of the host that runs it. */
export const ETCDCTL =
  `etcdctl --endpoints=https://${readmeHosts.pg01}:2379 --cacert=/etc/pgcm/tls/ca.crt ` +
  '--cert=/etc/pgcm/tls/host.crt --key=/etc/pgcm/tls/host.key';

export const PACKAGED = '/usr/lib/pgcm/etcd/etcd';

const PROCESS = '/proc/$(systemctl show --value --property=MainPID pgcm-etcd)/exe';

export async function etcdVersion(hosts: Hosts, host: string, binary = PROCESS): Promise<string> {
  return (await hosts.check(host, `${binary} --version | sed -n 's/^etcd Version: //p'`)).trim();
}
