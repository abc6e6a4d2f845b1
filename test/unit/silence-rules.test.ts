import assert from 'node:assert/strict';
import { it } from 'node:test';
import { HostWatch } from '../../src/member/observe/primary/host-watch.js';
import type { Common } from '../../src/member/parts/common.js';
import type { Observing } from '../../src/member/parts/observing.js';
import { followSilenceRules } from '../../src/member/parts/silence.js';

it("a host's other ports are that of its own PostgreSQL, and that of etcd on the database hosts", () => {
  const members = [
    { address: '10.0.0.1', port: 5433 },
    { address: '10.0.0.2', port: 5432 },
    { address: '10.0.0.3', port: 5432 },
  ];
  const etcdEndpoints = ['https://10.0.0.2:2379', 'https://10.0.0.3:2379', 'witness:12379'];
  const host = new HostWatch(500, () => undefined, () => undefined); // oxfmt-ignore
  const common = {
    options: { self: { name: 'pg02', address: '10.0.0.2' }, etcdEndpoints },
    shared: { coordination: { members } },
    news: { changed: new Set() },
  };
  followSilenceRules(common as unknown as Common, { host } as Observing);
  assert.deepEqual(host.network?.otherPorts('10.0.0.1'), [5433, 2379]);
});
