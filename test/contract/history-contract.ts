import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { HistoryStore } from '../../src/domain/stores.js';
import { reportOf } from '../fakes/history.js';

const forever = new AbortController().signal;

/**
 * Tests for each implementation of HistoryStore, which keeps the reports of past switchovers. `make()` must return an
 * empty store.
 */
export function historyContract(make: () => Promise<HistoryStore>): void {
  it('has no reports at first', async () => {
    const history = await make();
    assert.deepEqual(await history.list(forever), { reports: [], problems: [] });
  });

  it('lists the newest reports first, even if the clock went backwards, and keeps the last 100 reports', async () => {
    const history = await make();
    const dateOf = (i: number): string => new Date(Date.UTC(2026, 0, 1) - i * 60_000).toISOString();
    for (let i = 0; i < 103; i += 1) {
      await history.add(reportOf(`S${i}`, { startedAt: dateOf(i) }), forever);
    }
    const { reports, problems } = await history.list(forever);
    assert.deepEqual(problems, []);
    assert.deepEqual(
      reports.map(({ id }) => id),
      Array.from({ length: 100 }, (_, i) => `S${102 - i}`),
    );
    assert.deepEqual(reports[0], reportOf('S102', { startedAt: dateOf(102) }));
  });
}
