import assert from 'node:assert/strict';
import { it } from 'node:test';
import { faults } from '../../bench/loss/faults.js';
import { distinctFailures, everyTarget, figuresOf } from '../../bench/common/figures.js';
import { loseUnderLoad } from '../../bench/loss/lose.js';
import { lossFigures } from '../../bench/loss/loss-figures.js';
import { switchUnderLoad } from '../../bench/switchover/switch.js';
import type { Cluster } from './cluster.js';

/** How long clients write before and after the primary is moved or lost. */
const leadMs = 1_000;
const clients = 6;
const { signal } = new AbortController();

/** Defines a switchover test that works with every cluster manager. The cluster must be healthy. */
export function primaryMoves(cluster: () => Cluster): void {
  it('moves its primary without an error for any client, and the old primary becomes a standby', async () => {
    const result = await switchUnderLoad(cluster().playground, {
      ...{ spread: [{ clients }], leadMs, format: 'json', signal },
    });
    const { before: roles, command, primaries } = result;
    assert.equal(command.status, 0, command.lines.map(({ text }) => text).join('\n'));
    assert.deepEqual(primaries, [roles.sync.name]);
    const { errors, lost } = figuresOf(result, everyTarget);
    assert.deepEqual([distinctFailures(result), errors, lost], [[], 0, 0]);
    await cluster().heal();
    await cluster().assertCalm();
  });
}

/** Defines a failover test for cluster managers that do not fence hosts. The cluster must be healthy. */
export function primaryIsReplaced(cluster: () => Cluster, fault: 'power' | 'postgres'): void {
  it(`fails over without losing an acknowledged write (${faults[fault].words})`, async () => {
    const result = await loseUnderLoad(cluster().playground, {
      ...{ fault, leadsEtcd: false, clients, leadMs, signal },
    });
    const { primary: old } = result.before;
    assert.notEqual(result.primary.name, old.name);
    const { errorsPerClient, lost } = lossFigures(result);
    assert.equal(lost, 0);
    // After a power loss, each client may see at most one error. This limit does not apply if PostgreSQL dies but its
    // host stays up. Then a client that reconnects at once can get more errors from PgBouncer
    // (docs/developers/architecture.md).
    if (fault === 'power') assert.ok(errorsPerClient <= 1, distinctFailures(result).join('\n'));
    if (fault === 'power') await cluster().playground.start(old.name);
    await cluster().heal();
    await cluster().assertCalm();
  });
}
