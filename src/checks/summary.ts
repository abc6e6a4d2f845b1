import type { Coordination } from '../domain/cluster/coordination.js';
import type { EntitlementReading } from '../domain/replication/entitlement.js';
import type { PublishedTopology } from '../domain/cluster/published-topology.js';
import type { ProxyListing } from '../domain/stores.js';
import type { SeenProxy } from '../domain/cluster/switchover.js';

/**
 * What etcd alone says about a cluster. `pgcm status --all` cannot ask the members, because each cluster has its own
 * certificates.
 */
export interface ClusterSummary {
  /** Undefined if the cluster has no working primary. */
  readonly primary: string | undefined;
  readonly members: number;
  readonly working: number;
  /** The working standbys that may be promoted. Undefined if pgcm does not run PostgreSQL. */
  readonly successors: readonly string[] | undefined;
  readonly proxies: number;
  readonly clientsWaiting: number;
  readonly problems: readonly string[];
}

export interface StoredFacts {
  readonly topology: PublishedTopology | undefined;
  readonly entitlement: EntitlementReading;
  readonly coordination: Pick<Coordination, 'members' | 'reports' | 'maintenance' | 'newer'>;
  readonly proxies: ProxyListing;
  readonly seen: readonly SeenProxy[];
}

export function summarise(facts: StoredFacts): ClusterSummary {
  const { topology, entitlement, coordination } = facts;
  const { proxies } = facts.proxies;
  const members = memberHealth(facts);
  const working = members.filter(({ works }) => works).map(({ name }) => name);
  const published = topology?.primary.state === 'up' ? topology.primary.name : undefined;
  const primary = working.find((name) => name === published);
  const isFit = (name: string): boolean =>
    name !== primary && coordination.reports.find((one) => one.name === name)?.unfit === undefined;
  const successors =
    entitlement.kind === 'record'
      ? working.filter((name) => entitlement.record.entitled.has(name) && isFit(name))
      : undefined;
  const registered = new Set(proxies.map(({ id }) => id));
  const troubled = [
    ...proxies.filter(({ hold, error }) => hold.kind !== 'none' || error !== ''),
    ...facts.seen.filter(({ id }) => !registered.has(id)),
  ].map(({ id }) => id);
  const hasFailed = (name: string): boolean =>
    (coordination.reports.find((one) => one.name === name)?.rehearsal?.failures ?? 0) > 0;
  const failed = successors?.every(hasFailed) === true ? successors : [];
  const down = members.filter(({ works }) => !works).map(({ name }) => name);
  const hasNoRecord = entitlement.kind === 'missing' && coordination.members.length > 0;
  return {
    primary,
    successors,
    members: members.length,
    working: working.length,
    proxies: proxies.length,
    clientsWaiting: proxies.reduce((sum, proxy) => sum + proxy.clientsWaiting, 0),
    problems: [
      ...(primary === undefined ? ['no working primary is known'] : []),
      ...(down.length === 0 ? [] : [`these members do not work, or do not report: ${some(down)}`]),
      ...(successors?.length === 0 ? ['no standby could take over'] : []),
      ...(failed.length === 0
        ? []
        : [`these standbys have failed the rehearsal of a failover: ${some(failed)}`]),
      ...(hasNoRecord ? ['the record of who may be promoted is missing'] : []),
      ...(entitlement.kind === 'bad' ? [entitlement.why] : []),
      ...(coordination.maintenance ? ['maintenance mode is on, so there is no failover'] : []),
      ...(troubled.length === 0 ? [] : [`these proxies do not serve their clients: ${some(troubled)}`]),
      ...(coordination.newer ?? []),
      ...facts.proxies.problems,
    ],
  };
}

/** The report of a native member expires with its `supervise`. The topology stays, even if all hosts are dead. */
function memberHealth({ topology, coordination }: StoredFacts): readonly { name: string; works: boolean }[] {
  if (coordination.members.length === 0)
    return (topology?.members ?? []).map(({ name, up }) => ({ name, works: up }));
  return coordination.members.map(({ name }) => {
    const report = coordination.reports.find((one) => one.name === name);
    return { name, works: report !== undefined && (report.primaryOf > 0 || report.streams) };
  });
}

const MOST_NAMES = 5;

function some(names: readonly string[]): string {
  const more = names.length - MOST_NAMES;
  return names.slice(0, MOST_NAMES).join(', ') + (more > 0 ? ` and ${more} more` : '');
}
