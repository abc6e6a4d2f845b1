import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { blockingFindings, switchoverFindings } from '../../src/checks/findings/all.js';
import type { Facts } from '../../src/checks/observe.js';
import type { Finding } from '../../src/domain/checks/finding.js';
import { healthyFacts, withInspection, withNode } from '../fakes/facts.js';
import { awayObstacle } from '../fakes/node.js';
import { pacemakerFinding } from '../../src/managers/pacemaker/explain/wording.js';

interface Away {
  readonly member?: string;
  /** The parts that the member's health check reports as broken. */
  readonly ill?: readonly string[];
  readonly obstacles?: readonly Finding[];
  readonly to?: string;
  readonly isPostgresUp?: boolean;
}

/** What refuses a switchover from pg01, whose synchronous standby is pg02. */
async function refusals(away: Away): Promise<readonly string[]> {
  const { member = 'pg03', ill = ['postgres'], to, isPostgresUp = false } = away;
  const { obstacles = [awayObstacle(member)] } = away;
  const { facts: healthy, options } = await healthyFacts();
  const told = healthy.nodes.reduce<Facts>(
    (facts, { name }) =>
      withInspection(facts, name, ({ manager, postgres, ...found }) => ({
        ...found,
        manager:
          name === member && ill.includes('pacemaker') ? undefined : manager && { ...manager, obstacles },
        postgres: name === member && !isPostgresUp ? undefined : postgres,
      })),
    healthy,
  );
  const parts = ill.map((part) => ({ part, healthy: false, message: 'ECONNREFUSED' }));
  const facts = withNode(told, member, (node) => ({
    ...node,
    health: { kind: 'answer', value: { healthy: false, node: member, parts } },
  }));
  const found = switchoverFindings(facts, { ...options, to }, 'test');
  return blockingFindings(found, { force: false }).map(({ hosts, code }) => `${hosts.join()} ${code}`);
}

describe('a switchover while the cluster manager reports a member as away', () => {
  it('needs neither PostgreSQL nor the cluster manager on a third node', async () => {
    assert.deepEqual(await refusals({}), []);
    assert.deepEqual(await refusals({ ill: ['pacemaker', 'postgres'] }), []);
  });

  it('still needs the PgBouncer of that node', async () => {
    assert.deepEqual(await refusals({ ill: ['postgres', 'pgbouncer'] }), ['pg03 node-bouncer-unhealthy']);
  });

  it('is refused if PostgreSQL runs there behind the back of the cluster manager', async () => {
    const found = await refusals({ ill: ['pacemaker'], isPostgresUp: true });
    assert.ok(found.includes('pg03 node-without-manager'));
  });

  it('is refused with the cause if that member is the target, or the only candidate', async () => {
    assert.deepEqual(await refusals({ to: 'pg03' }), ['pg03 target-away']);
    assert.ok((await refusals({ member: 'pg02' })).includes('pg02 target-away'));
  });

  it('is refused while the member is only leaving, or if nobody says that it is away', async () => {
    const obstacles = [pacemakerFinding('pacemaker-node-leaving', 'pg03', { cause: 'standby' })];
    assert.ok((await refusals({ obstacles })).includes('pg03 pacemaker-node-leaving'));
    const unexplained = await refusals({ obstacles: [], ill: ['pacemaker', 'postgres'] });
    assert.ok(unexplained.includes('pg03 node-part-unhealthy'));
  });
});
