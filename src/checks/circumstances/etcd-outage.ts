import type { Finding } from '../../domain/checks/finding.js';
import { hostIn } from '../../domain/address.js';
import { isHostOf } from '../../domain/checks/rehearsal.js';
import { clusterFinding } from '../../domain/problems/switchover/cluster.js';
import { valueOf, type Facts } from '../observe.js';

/**
 * Behind a firewall, each node takes the hosts of the others for lost. So their reports become one, which also uses
 * that those nodes have answered.
 */
export function withOneEtcdOutage(obstacles: readonly Finding[], facts: Facts): readonly Finding[] {
  const views = obstacles.flatMap((one) =>
    clusterFinding.is(one, 'etcd-majority-lost') ? [one.values] : [],
  );
  if (views.length === 0) return obstacles;
  const listed = (list: 'urls' | 'unreached' | 'stopped'): readonly string[] =>
    [...new Set(views.flatMap((view) => view[list] ?? []))].sort();
  const answering = facts.nodes.filter(({ inspection }) => inspection.kind === 'answer');
  const hasNode = (url: string): boolean =>
    answering.some(({ name, api }) => isHostOf([hostIn(url)], { name, address: hostIn(api.endpoint) }));
  const runs = (url: string): boolean =>
    listed('unreached').includes(url) ||
    views.some(({ urls }) => urls?.includes(url) === false) ||
    (valueOf(facts.voters) ?? []).some(
      ({ works, hosts }) => works && isHostOf(hosts, { address: hostIn(url) }),
    );
  const urls = listed('urls');
  const stopped = listed('stopped').filter((url) => !runs(url));
  const unreached = urls.filter((url) => !stopped.includes(url) && (runs(url) || hasNode(url)));
  const hostsUp = answering.length + [...stopped, ...unreached].filter((url) => !hasNode(url)).length;
  const outage = clusterFinding('etcd-majority-lost', [], { urls, unreached, stopped, hostsUp });
  return obstacles.map((one) => (one.code === outage.code ? outage : one));
}
