import assert from 'node:assert/strict';
import { it } from 'node:test';
import { HostWatch } from '../../src/member/observe/primary/host-watch.js';
import type { Common } from '../../src/member/parts/common.js';
import type { Observing } from '../../src/member/parts/observing.js';
import { followSilenceRules } from '../../src/member/parts/silence.js';

const named = (...names: string[]) => names.map((name) => ({ name }));

it("only standbys that report share the queue of the primary's port", () => {
  const coordination = { members: named('pg01', 'pg02', 'pg03'), reports: named('pg01', 'pg02', 'pg03') };
  const host = new HostWatch(500, () => undefined, () => undefined); // oxfmt-ignore
  const common = {
    options: { self: { name: 'pg02', address: '10.0.0.2' } },
    shared: { coordination, trusted: { primary: 'pg01' } },
    news: { changed: new Set() },
  };
  followSilenceRules(common as unknown as Common, { host } as Observing);
  assert.equal(host.network?.standbys(), 2);
  coordination.reports = named('pg02', 'pg03');
  assert.equal(host.network.standbys(), 2);
  coordination.reports = named('pg02');
  assert.equal(host.network.standbys(), 1);
});
