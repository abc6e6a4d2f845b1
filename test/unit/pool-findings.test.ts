import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { poolFindings } from '../../src/checks/findings/pools.js';
import { valueOf } from '../../src/checks/observe.js';
import type { ProxyState } from '../../src/domain/cluster/switchover.js';
import { checkupWith } from '../fakes/checkup.js';
import { healthyFacts, withInspection } from '../fakes/facts.js';
import type { Finding } from '../../src/domain/checks/finding.js';
import { assertFound } from '../support/found.js';

/** pg01 is the primary. */
async function found(
  member: string,
  used: number,
  hosts: number,
  state: Partial<ProxyState>,
): Promise<readonly Finding[]> {
  const checkup = checkupWith({ connections: { used, total: 100, reserved: 3 } });
  const facts = withInspection((await healthyFacts()).facts, member, (inspection) => ({
    ...inspection,
    checkup,
  }));
  const listing = valueOf(facts.proxies) ?? assert.fail();
  const proxy = listing.proxies[0] ?? assert.fail();
  const proxies = Array.from({ length: hosts }, (_, at) => ({ ...proxy, ...state, id: `app${at}` }));
  return poolFindings({ ...facts, proxies: { kind: 'answer', value: { ...listing, proxies } } });
}

describe('the findings about pools', () => {
  it('are none while hosts and pools fit', async () => {
    assertFound(await found('pg01', 80, 4, { mostPooled: 20 }));
  });

  it('say when hosts, pools or sessions outgrow max_connections', async () => {
    const backends = { pooled: [1], sessions: Array.from({ length: 45 }, (_, pid) => pid) };
    for (const [proxies, state, values] of [
      [5, { mostPooled: 20 }, { pools: 100, own: 15, advised: 150 }],
      [3, { mostPooled: 40 }, { pools: 120 }],
      [2, { backends }, { pools: 2, sessions: 90 }],
    ] as const) {
      const all = await found('pg01', 9, proxies, state);
      assertFound(all, ['pools-outgrow-server', [], { proxies, ...values }]);
      assert.equal(all[0]?.weight, 'notice');
    }
  });

  it('make a full primary a problem, and other scarce slots a notice', async () => {
    for (const [member, used, weight] of [
      ['pg01', 97, 'forbids'],
      ['pg01', 90, 'notice'],
      ['pg02', 97, 'notice'],
    ] as const) {
      const all = await found(member, used, 1, {});
      assertFound(all, ['connections-run-out', [member], { used }]);
      assert.equal(all[0]?.weight, weight);
    }
  });

  it('name a reserved name once, however many proxies report it', async () => {
    const shutOut = [{ name: 'pgbouncer', why: 'console-user' }] as const;
    assertFound(await found('pg01', 9, 3, { shutOut }), ['name-shut-out', [], shutOut[0]]);
  });
});
