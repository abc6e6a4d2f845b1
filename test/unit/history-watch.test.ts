import assert from 'node:assert/strict';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { PgcmError } from '../../src/domain/errors.js';
import { events } from '../../src/domain/events.js';
import type { HistoryFeed, HistoryUpdate } from '../../src/domain/stores.js';
import { switchoverOutcomes, type SwitchoverReport } from '../../src/domain/cluster/switchover.js';
import { exitStatus } from '../../src/operations/switchover/outcome.js';
import { HistoryWatch } from '../../src/member/observe/history-watch.js';
import { reportOf } from '../fakes/history.js';
import { FakeLog } from '../fakes/log.js';
import { eventually, stays } from '../support/eventually.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

/** A fake of the switchover history in etcd. Each new report increases the etcd revision by 1. */
class FakeFeed implements HistoryFeed {
  reports: SwitchoverReport[] = [];
  failure: Error | undefined;
  reads = 0;

  since(after: bigint | undefined): Promise<HistoryUpdate> {
    this.reads += 1;
    if (this.failure !== undefined) return Promise.reject(this.failure);
    const revision = BigInt(this.reports.length);
    const isAfter = after !== undefined && after <= revision;
    return Promise.resolve({
      reports: isAfter ? this.reports.slice(Number(after)) : this.reports.slice(-1),
      revision,
    });
  }

  add(outcome: string): void {
    this.reports.push(reportOf(`S${this.reports.length}`, { outcome }));
  }
}

describe('the metric that counts switchovers', () => {
  let feed: FakeFeed;
  let log: FakeLog;
  let watch: HistoryWatch;
  let stop: AbortController;
  let running: Promise<void>;

  beforeEach(() => {
    feed = new FakeFeed();
    log = new FakeLog();
    stop = new AbortController();
  });
  afterEach(async () => {
    stop.abort();
    await running;
  });

  const start = ({ interest = 60_000 } = {}): void => {
    watch = new HistoryWatch({ history: feed, log, timeout: 1_000, interval: 10, interest });
    running = watch.run(stop.signal);
  };
  const counted = (): Record<string, number> =>
    Object.fromEntries([...watch.outcomes].filter(([, count]) => count > 0));

  it('has a counter for every possible outcome of a switchover', () => {
    running = Promise.resolve();
    assert.deepEqual([...switchoverOutcomes].sort(), [...Object.keys(exitStatus), 'interrupted'].sort());
  });

  it('reads etcd only while somebody scrapes the metrics', async () => {
    start({ interest: 50 });
    await stays(() => feed.reads === 0, 50);
    await eventually(() => {
      watch.scraped();
      return feed.reads > 1;
    });
    let reads = -1;
    await eventually(() => reads === (reads = feed.reads), { every: 100 });
  });

  it('does not count switchovers that ended before the first scrape, but reports the latest outcome', async () => {
    feed.add('done');
    feed.add('rolled-back');
    start();
    watch.scraped();
    await eventually(() => watch.last?.outcome === 'rolled-back');
    assert.deepEqual(counted(), {});
    feed.add('done');
    feed.add('cleanup-left');
    await eventually(() => watch.last?.outcome === 'cleanup-left');
    const { reads } = feed;
    await eventually(() => feed.reads > reads + 2);
    assert.deepEqual(counted(), { done: 1, 'cleanup-left': 1 });
  });

  it('counts an unknown outcome under the label `unexpected`, instead of creating a new label', async () => {
    start();
    watch.scraped();
    await eventually(() => feed.reads > 1);
    feed.add('anything"at all');
    await eventually(() => watch.last !== undefined);
    assert.deepEqual(counted(), { unexpected: 1 });
  });

  it('counts no switchover twice after etcd was restored from a backup', async () => {
    feed.add('done');
    feed.add('done');
    start();
    watch.scraped();
    await eventually(() => feed.reads > 1);
    feed.reports.pop();
    const { reads } = feed;
    await eventually(() => feed.reads > reads + 2);
    assert.deepEqual(counted(), {});
    feed.add('refused');
    await eventually(() => watch.last?.outcome === 'refused');
    assert.deepEqual(counted(), { refused: 1 });
  });

  it('logs an etcd outage only once, and recovers when etcd is back', async () => {
    feed.failure = new PgcmError('unavailable', 'etcd is gone');
    start();
    watch.scraped();
    await eventually(() => feed.reads > 3);
    assert.equal(log.of(events.historyError).length, 1);
    feed.failure = undefined;
    feed.add('done');
    await eventually(() => watch.last?.outcome === 'done');
  });
});
