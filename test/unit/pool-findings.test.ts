import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { poolFindings } from '../../src/checks/findings/pools.js';
import { valueOf } from '../../src/checks/observe.js';
import type { ProxyState } from '../../src/domain/cluster/switchover.js';
import { checkupWith } from '../fakes/checkup.js';
import { healthyFacts, withInspection } from '../fakes/facts.js';
import { describeWeighed } from '../../src/domain/checks/finding.js';

/** pg01 is the primary. */
async function found(
  member: string,
  used: number,
  hosts: number,
  state: Partial<ProxyState>,
): Promise<string> {
  const checkup = checkupWith({ connections: { used, total: 100, reserved: 3 } });
  const facts = withInspection((await healthyFacts()).facts, member, (inspection) => ({
    ...inspection,
    checkup,
  }));
  const listing = valueOf(facts.proxies) ?? assert.fail();
  const proxy = listing.proxies[0] ?? assert.fail();
  const proxies = Array.from({ length: hosts }, (_, at) => ({ ...proxy, ...state, id: `app${at}` }));
  const findings = poolFindings({ ...facts, proxies: { kind: 'answer', value: { ...listing, proxies } } });
  return findings.map((finding) => describeWeighed(finding, false)).join('\n');
}

describe('the findings about pools', () => {
  it('are none while hosts and pools fit', async () => {
    assert.equal(await found('pg01', 80, 4, { mostPooled: 20 }), '');
  });

  it('say when hosts, pools or sessions outgrow max_connections', async () => {
    assert.match(
      await found('pg01', 9, 5, { mostPooled: 20 }),
      /^notice: 5 hosts can need 115 .*max_connections to 150/,
    );
    assert.match(await found('pg01', 9, 3, { mostPooled: 40 }), /120 for pools/);
    const backends = { pooled: [1], sessions: Array.from({ length: 45 }, (_, pid) => pid) };
    assert.match(await found('pg01', 9, 2, { backends }), /2 for pools, 90 for sessions/);
  });

  it('make a full primary a problem, and other scarce slots a notice', async () => {
    assert.match(await found('pg01', 97, 1, {}), /^forbids: pg01: .*refuses new clients/);
    assert.match(await found('pg01', 90, 1, {}), /^notice: pg01: .*will refuse/);
    assert.match(await found('pg02', 97, 1, {}), /^notice: pg02: /);
  });

  it('name a reserved name once, however many proxies report it', async () => {
    const shutOut = [{ name: 'pgbouncer', why: 'console-user' }] as const;
    assert.match(
      await found('pg01', 9, 3, { shutOut }),
      /^notice: the role "pgbouncer" cannot be used.*NEW_NAME\)$/,
    );
  });
});
