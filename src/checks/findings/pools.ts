import type { ConnectionSlots } from '../../domain/checks/checkup.js';
import { describeShutOut } from '../../domain/routing/client-names.js';
import type { ProxyState } from '../../domain/cluster/switchover.js';
import { closedLoginFindings, holdLimitFindings } from '../client-limits.js';
import { checkupOf, primaryNode, reportOf, valueOf, type Facts } from '../observe.js';
import { finding, notice, type Finding } from '../../domain/checks/finding.js';

/** Whether the clients of PgBouncer get a connection to PostgreSQL. */
export function poolFindings(facts: Facts): readonly Finding[] {
  const proxies = valueOf(facts.proxies)?.proxies ?? [];
  return [
    ...usedSlots(facts),
    ...outgrownSlots(facts, proxies),
    ...reservedNames(proxies),
    ...closedLoginFindings(proxies),
    ...holdLimitFindings(proxies),
  ];
}

const NEARLY_ALL = 0.9;

/** The probe, and the query for the roles. */
const FOR_PROXY = 2;
const FOR_SUPERVISE = 5;

const forClients = ({ total, reserved }: ConnectionSlots): number => total - reserved;

function raiseTo(facts: Facts, member: string, least: number): string {
  const value = Math.ceil(least / 50) * 50;
  return reportOf(facts, member)?.obeys === true
    ? `run: pgcm config set max_connections=${value} --restart`
    : `raise max_connections to ${value} on all members`;
}

function usedSlots(facts: Facts): readonly Finding[] {
  return facts.nodes.flatMap((node) => {
    const slots = checkupOf(node)?.server?.connections;
    if (slots === undefined || slots.used < NEARLY_ALL * forClients(slots)) return [];
    const isFull = slots.used >= forClients(slots);
    const weigh = isFull && node === primaryNode(facts) ? finding : notice;
    const text = `PostgreSQL has ${slots.used} connections, and ${isFull ? 'refuses' : 'will refuse'} new clients at ${forClients(slots)}, because max_connections is ${slots.total}`;
    const wayOut = `see who is connected in pg_stat_activity; if they are needed, ${raiseTo(facts, node.name, 1.5 * slots.total)}`;
    return [weigh('connections-used', node.name, text, wayOut)];
  });
}

function outgrownSlots(facts: Facts, proxies: readonly ProxyState[]): readonly Finding[] {
  const primary = primaryNode(facts);
  const slots = primary && checkupOf(primary)?.server?.connections;
  if (primary === undefined || slots === undefined) return [];
  const sum = (of: (proxy: ProxyState) => number | undefined): number =>
    proxies.reduce((all, proxy) => all + (of(proxy) ?? 0), 0);
  // An older proxy reports only what it uses now.
  const pools = sum(({ mostPooled, backends }) => mostPooled ?? backends?.pooled.length);
  const sessions = sum(({ backends }) => backends?.sessions.length);
  const own = FOR_PROXY * proxies.length + FOR_SUPERVISE;
  const needed = pools + sessions + own;
  if (needed <= forClients(slots)) return [];
  const text =
    `${proxies.length} hosts can need ${needed} connections (${pools} for pools, ${sessions} for sessions, ${own} for pgcm), ` +
    `but max_connections = ${slots.total} admits ${forClients(slots)}. Under load, clients can be refused`;
  const wayOut = `limit the pools as docs/connect.md describes, or ${raiseTo(facts, primary.name, needed + slots.reserved)}`;
  return [notice('pools-too-large', '', text, wayOut)];
}

function reservedNames(proxies: readonly ProxyState[]): readonly Finding[] {
  const described = proxies.flatMap(({ shutOut = [] }) => shutOut.map(describeShutOut));
  return [...new Map(described.map(({ text, wayOut }) => [text, wayOut]))].map(([text, wayOut]) =>
    notice('reserved-name', '', text, wayOut),
  );
}
