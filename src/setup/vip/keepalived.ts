import { isIPv6 } from 'node:net';
import { vipPlaces } from '../programs/virtual-address.js';
import { numberOf } from '../../util/net/networks.js';
import type { Assignment } from './network.js';

export const KEEPALIVED = '/usr/sbin/keepalived';

export interface VipPlan {
  readonly vip: string;
  /** The host's own address in the subnet of `vip`. */
  readonly place: Pick<Assignment, 'device' | 'address'>;
  readonly pooledPort: number;
  /** The ports of the session and read-only endpoints, as far as this host has them. */
  readonly otherPorts: readonly number[];
}

/** Switches forward the groups in 224.0.0.0/24 to every port, also without IGMP. VRRP's usual group is 224.0.0.18. */
const [FIRST_GROUP, GROUPS, ROUTER_IDS] = [160, 80, 255];

/**
 * The multicast group and router ID of an address. Two addresses in a /18 or smaller subnet never get the same pair,
 * and routers use another group. With multicast, no host has to know its peers, so nothing changes if a host joins.
 * Hosts with different builds must agree on this function.
 */
export function channelOf(vip: string): { readonly group: string; readonly routerId: number } {
  const value = Number(BigInt.asUintN(32, numberOf(vip)));
  const group = FIRST_GROUP + (Math.floor(value / ROUTER_IDS) % GROUPS);
  return {
    group: isIPv6(vip) ? `ff02::${group.toString(16)}` : `224.0.0.${group}`,
    routerId: 1 + (value % ROUTER_IDS),
  };
}

const HEADER = '# Written by pgcm, which overwrites your changes. See docs/vip.md.';

export function unitSettings({ vip, place }: VipPlan): string {
  return `${HEADER}\nADDRESS=${vip}\nDEVICE=${place.device}\n`;
}

function script(name: string, args: string, settings: readonly string[]): string {
  const lines = [`script "${vipPlaces.check} ${args}"`, 'timeout 3', ...settings];
  return `vrrp_script ${name} {\n${lines.map((line) => `    ${line}\n`).join('')}}\n`;
}

/**
 * All hosts have the same priority, so a host that returns or joins never takes the address from a healthy one.
 * - Without its pooled endpoint, a host gives up the address.
 * - Without another endpoint, it yields only to a host that has more of them. So an endpoint that is broken everywhere
 *   does not take the address away from the clients of the others.
 * - A split network has a holder on each side. When the split ends, the holder with clients wins.
 */
export function keepalivedConfig({ vip, place, pooledPort, otherPorts }: VipPlan): string {
  const { group, routerId } = channelOf(vip);
  const answers = (port: number, ...settings: readonly string[]): string =>
    script(`port_${port}`, `answers ${place.address} ${port}`, ['fall 3', ...settings]);
  const scripts = [
    answers(pooledPort, 'interval 1'),
    ...otherPorts.map((port) => answers(port, 'interval 2', 'weight -10')),
    script('has_clients', `has-clients ${vip} ${place.address}`, ['interval 2', 'weight 5']),
  ];
  const names = [...[pooledPort, ...otherPorts].map((port) => `port_${port}`), 'has_clients'];
  // The kernel must not choose the virtual address as the source for another host. With IPv4, the prefix length prevents
  // that, and with IPv6, the end of the preferred lifetime. VRRP for IPv6 sends from the link-local address.
  const [version, source, entry] = isIPv6(vip)
    ? [6, '', `${vip}/128 preferred_lft 0`]
    : [4, `\n    mcast_src_ip ${place.address}`, `${vip}/32`];
  return `${HEADER}
global_defs {
    vrrp_version 3
    vrrp_mcast_group${version} ${group}
    script_user nobody nogroup
    enable_script_security
    max_auto_priority -1
}

${scripts.join('\n')}
vrrp_instance pgcm {
    state BACKUP
    interface ${place.device}${source}
    virtual_router_id ${routerId}
    priority 100
    advert_int 1
    higher_prio_send_advert true
    garp_master_refresh 10
    virtual_ipaddress {
        ${entry}
    }
    track_script {
${names.map((name) => `        ${name}\n`).join('')}    }
}
`;
}

/** keepalived runs this every second, so it is a shell script and not Node.js. */
export const checkScript = `#!/bin/bash
${HEADER}
case $1 in
answers) # ADDRESS PORT
    # On a copy of this machine, ADDRESS leads to the PgBouncer of the original.
    [ -n "$(ip -oneline address show to "$2")" ] || exit 1
    # Asks for GSSAPI encryption. PgBouncer declines before any login, also while it is paused or full, and logs
    # nothing. A bare connection would not do: the kernel accepts it even if PgBouncer is frozen.
    exec 2>/dev/null 3<>"/dev/tcp/$2/$3" || exit 1
    printf '\\x00\\x00\\x00\\x08\\x04\\xd2\\x16\\x30' >&3
    read -r -N 1 -t 2 -u 3 || exit 1
    ;;
has-clients) # VIRTUAL-ADDRESS OWN-ADDRESS
    # Connections stay in the list for a while after the address has left.
    [ -n "$(ip -oneline address show to "$2")" ] || exit 1
    ss -Htn state established "src [$2] and not dst [$2] and not dst [$3]" | read -r
    ;;
*) exit 2 ;;
esac
`;
