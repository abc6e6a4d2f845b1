import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { statusFindings } from '../../src/checks/findings/all.js';
import type { Facts } from '../../src/checks/observe.js';
import type { PostgresInspection } from '../../src/domain/checks/inspection.js';
import { judge } from '../../src/domain/checks/verdict.js';
import type { ReplayBlocker } from '../../src/domain/replication/replay-blockers.js';
import { checkupWith } from '../fakes/checkup.js';
import { healthyFacts, withInspection } from '../fakes/facts.js';

const blocker = (pid: number, more: Partial<ReplayBlocker> = {}): ReplayBlocker => ({
  ...{ pid, user: 'bi', database: 'shop', application: '', address: '', age: 45_000, isCertain: true },
  ...more,
});

const withPostgres = (facts: Facts, name: string, parts: Partial<PostgresInspection>): Facts =>
  withInspection(facts, name, (found) => ({
    ...found,
    postgres: found.postgres && { ...found.postgres, ...parts },
  }));

/** What status says is wrong with pg03. */
async function wrongWith(
  replayBlockers: readonly ReplayBlocker[],
  { primary = {}, receiving = false }: { primary?: Partial<PostgresInspection>; receiving?: boolean } = {},
): Promise<string> {
  const { facts: healthy } = await healthyFacts();
  const facts = withInspection(
    withPostgres(withPostgres(healthy, 'pg01', primary), 'pg03', { receiving }),
    'pg03',
    (found) => ({ ...found, checkup: checkupWith({ replayBlockers }) }),
  );
  return judge(statusFindings(facts).filter(({ subject }) => subject === 'pg03')).wrong.join('\n');
}

describe('the finding for a standby whose replay waits for a query', () => {
  it('names the session, the risk and the command, in place of "receives no WAL"', async () => {
    assert.equal(
      await wrongWith([blocker(7)], { primary: { senders: [] } }),
      'pg03: a query keeps this standby from following pg01. Its replay waits for pid 7 (user bi, database shop), ' +
        'in a transaction for 45s. Meanwhile, the primary has no standby (to terminate it, run on pg03: SELECT pg_terminate_backend(7))',
    );
  });

  it('ends all holders of the lock with one command', async () => {
    assert.match(
      await wrongWith([1, 2, 3, 4].map((pid) => blocker(pid))),
      /pid 3 .*and 1 more\. Meanwhile, it falls behind.*SELECT pg_terminate_backend\(1\), .*\(4\)\)$/,
    );
  });

  it('ends only the likeliest if the cause is not certain', async () => {
    assert.match(
      await wrongWith([1, 2].map((pid) => blocker(pid, { isCertain: false }))),
      /at least one of pid 1 .*pid 2 .*SELECT pg_terminate_backend\(1\)\)$/,
    );
  });

  it("passes on no control characters from a client's names", async () => {
    assert.doesNotMatch(await wrongWith([blocker(7, { user: 'a\x1b[2J\nAll is well' })]), /\p{Cc}/u);
  });

  it('is absent if the standby streams, nothing blocks it, or there is no primary to follow', async () => {
    assert.equal(await wrongWith([blocker(7)], { receiving: true }), '');
    assert.match(await wrongWith([]), /^pg03: this standby receives no WAL/);
    assert.doesNotMatch(await wrongWith([blocker(7)], { primary: { inRecovery: true } }), /pid 7/);
  });
});
