import assert from 'node:assert/strict';
import { beforeEach, describe, it } from 'node:test';
import type { HostAnswer } from '../../src/domain/cluster/host-probe.js';
import { withoutEtcd } from '../../src/member/view/obstacles.js';
import { healthyTopology } from '../fakes/manager.js';
import { inspectionOf, look, names, nodes, resetCluster } from '../fakes/status-cluster.js';
import { assertFound } from '../support/found.js';

const urlOf = (name: string): string => `https://${name}:2379`;
const [one = '', two = '', three = ''] = names.map(urlOf);

it('all members report a lost majority alike, although each knows etcd in another order', () => {
  const ports = [one, two].map((url) => [url, 'refuses'] as const);
  assert.deepEqual(withoutEtcd(new Map(ports)), withoutEtcd(new Map(ports.toReversed())));
});

describe('what the nodes together know about a silent etcd', () => {
  beforeEach(resetCluster);

  /** @param views for each node that answers, the ports of the members that are silent to it */
  async function outage(views: Readonly<Record<string, Readonly<Record<string, HostAnswer>>>>) {
    for (const name of names) {
      const view = views[name];
      const obstacles = [withoutEtcd(new Map(Object.entries(view ?? {})))];
      const manager = { topology: { ...healthyTopology(), quorum: false }, obstacles, moves: [] };
      nodes[name] = view === undefined ? new Error('no route') : inspectionOf(name, { manager });
    }
    return (await look()).findings.filter(({ kind }) => kind === 'no-quorum');
  }

  it('behind a firewall, no host counts as lost, also after a restart of etcd', async () => {
    const found = await outage({
      pg01: { [one]: 'answers', [two]: 'silent', [three]: 'silent' },
      pg02: { [one]: 'silent', [three]: 'silent' },
      pg03: { [one]: 'refuses', [two]: 'refuses' },
    });
    assertFound(found, ['etcd-majority-lost', [], { unreached: [one, two, three], stopped: [], hostsUp: 3 }]);
    assert.doesNotMatch(found[0]?.wayOut ?? '', /pgcm recover/);
  });

  it('tells a stopped etcd from a host that is down', async () => {
    const view = { [two]: 'refuses', [three]: 'silent' } as const;
    const found = await outage({ pg01: view, pg02: view });
    assertFound(found, ['etcd-majority-lost', [], { unreached: [], stopped: [two], hostsUp: 2 }]);
    assert.doesNotMatch(found[0]?.wayOut ?? '', /pgcm recover/);
  });

  it('a lone survivor counts only itself, also if its own etcd has restarted', async () => {
    const found = await outage({ pg01: { [one]: 'answers', [two]: 'silent', [three]: 'silent' } });
    assertFound(found, ['etcd-majority-lost', [], { unreached: [one], stopped: [], hostsUp: 1 }]);
  });
});
