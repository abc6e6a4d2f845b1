/** The names and addresses of a playground's hosts. */

export type HostKind = 'postgres' | 'app' | 'client';

/** The resource agents that can run PostgreSQL: ocf:heartbeat:pgsql (`stock`), or pgcm's own agent (`pgcm`). */
export const agentNames = ['stock', 'pgcm'] as const;
export type AgentName = (typeof agentNames)[number];

export interface HostPlan {
  /** pg01, app01, client01 and so on. This is also the host name. */
  readonly name: string;
  readonly kind: HostKind;
  /** IPv4 address in 10.77.0.0/24, the playground's own network. */
  readonly address: string;
}

/** The maximum number of hosts of each kind. planHosts() has enough IP addresses for this many hosts. */
export const maxHosts = 9;

/** @returns Postgres nodes first, then application hosts, then one client host */
export function planHosts(nodes: number, apps: number): HostPlan[] {
  return [
    ...series('pg', 'postgres', nodes, 10),
    ...series('app', 'app', apps, 100),
    { name: 'client01', kind: 'client', address: '10.77.0.201' },
  ];
}

function series(prefix: string, kind: HostKind, count: number, base: number): HostPlan[] {
  return Array.from({ length: count }, (_, index) => ({
    name: `${prefix}${String(index + 1).padStart(2, '0')}`,
    kind,
    address: `10.77.0.${base + index + 1}`,
  }));
}
