import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { statusFindings } from '../../src/checks/findings/all.js';
import type { Facts } from '../../src/checks/observe.js';
import { describeFinding, type Finding } from '../../src/domain/checks/finding.js';
import type { PostgresInspection } from '../../src/domain/checks/inspection.js';
import { judge } from '../../src/domain/checks/verdict.js';
import type { ReplayBlocker } from '../../src/domain/replication/replay-blockers.js';
import { checkupWith } from '../fakes/checkup.js';
import { healthyFacts, withInspection } from '../fakes/facts.js';
import { assertFound } from '../support/found.js';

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
): Promise<readonly Finding[]> {
  const { facts: healthy } = await healthyFacts();
  const facts = withInspection(
    withPostgres(withPostgres(healthy, 'pg01', primary), 'pg03', { receiving }),
    'pg03',
    (found) => ({ ...found, checkup: checkupWith({ replayBlockers }) }),
  );
  return statusFindings(facts).filter(({ subject, weight }) => subject === 'pg03' && weight !== 'notice');
}

describe('the finding for a standby whose replay waits for a query', () => {
  it('names the session and the risk, and replaces the finding that no WAL arrives', async () => {
    const blockers = [blocker(7)];
    const found = await wrongWith(blockers, { primary: { senders: [] } });
    assertFound(found, [
      'query-blocks-replay',
      ['pg03'],
      { primary: 'pg01', blockers, isCertain: true, hasStandby: false },
    ]);
    assert.deepEqual(judge(found).wrong, found.map(describeFinding));
  });

  it('names all holders of the lock', async () => {
    const blockers = [1, 2, 3, 4].map((pid) => blocker(pid));
    assertFound(await wrongWith(blockers), [
      'query-blocks-replay',
      ['pg03'],
      { blockers, isCertain: true, hasStandby: true },
    ]);
  });

  it('says if the cause is not certain', async () => {
    const blockers = [1, 2].map((pid) => blocker(pid, { isCertain: false }));
    assertFound(await wrongWith(blockers), ['query-blocks-replay', ['pg03'], { blockers, isCertain: false }]);
  });

  it("passes on no control characters from a client's names", async () => {
    const { wrong } = judge(await wrongWith([blocker(7, { user: 'a\x1b[2J\nAll is well' })]));
    assert.doesNotMatch(wrong.join('\n'), /\p{Cc}/u);
  });

  it('is absent if the standby streams, nothing blocks it, or there is no primary to follow', async () => {
    assertFound(await wrongWith([blocker(7)], { receiving: true }));
    assertFound(await wrongWith([]), ['member-without-wal', ['pg03']]);
    const withoutPrimary = await wrongWith([blocker(7)], { primary: { inRecovery: true } });
    assert.ok(withoutPrimary.every(({ code }) => code !== 'query-blocks-replay'));
  });
});
