import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { idInAttempt } from '../../src/domain/operations/operation.js';
import type { FoundLock } from '../../src/domain/stores.js';
import type { SwitchoverReport } from '../../src/domain/cluster/switchover.js';
import {
  resultOf,
  resultOfAttempt,
  type AttemptSources,
} from '../../src/operations/switchover/attempt-of-operation.js';
import { sleep } from '../../src/util/time/deadline.js';
import { reportOf } from '../fakes/history.js';
import { useVirtualTime } from '../support/virtual-time.js';
import { AFTER_MOVE } from '../../src/domain/operations/progress.js';

useVirtualTime({ limit: 120_000 });

const never = new AbortController().signal;
const failed = reportOf(idInAttempt('op.3', 'first'), {
  status: 5,
  message: 'why',
  steps: [{ name: 'migrate', ms: 1, error: 'why' }],
});
const refused = reportOf(idInAttempt('op.3', 'second'), {
  status: 3,
  message: 'check: the lock is held',
  steps: [],
});

class Cluster implements AttemptSources {
  holder: string | undefined;
  readonly reports: SwitchoverReport[] = [reportOf(idInAttempt('op.31', 'other'))];
  readonly lockView = {
    owner: () =>
      Promise.resolve(this.holder === undefined ? undefined : ({ holder: { id: this.holder } } as FoundLock)),
  };
  readonly history = { list: () => Promise.resolve({ reports: this.reports, problems: [] }) };

  async runFirst(): Promise<void> {
    this.holder = failed.id;
    await sleep(40_000, never);
    this.holder = undefined;
    await sleep(2_000, never);
    this.reports.unshift(failed);
  }
}

describe('the switchover of an operation whose planner has changed', () => {
  it('has an id that the failover API accepts', () => {
    assert.match(idInAttempt(`${'a_'.repeat(60)}.12`, '12345678'), /^[A-Za-z0-9][A-Za-z0-9-]{0,63}$/);
  });

  it('is awaited, and not begun again', async () => {
    const cluster = new Cluster();
    void cluster.runFirst();
    assert.equal(
      await resultOfAttempt(cluster, 'op.3', () => assert.fail('a second switchover'), never),
      failed,
    );
    assert.equal(await resultOfAttempt(cluster, 'op.3', undefined, never), failed);
    assert.deepEqual(resultOf(failed), { ending: 'failed-after-move', failure: `${AFTER_MOVE}why` });
  });

  it('counts as refused by the step that has failed, whatever the message says', () => {
    const after = (name: string) => resultOf({ ...refused, steps: [{ name, ms: 1, error: 'why' }] }).ending;
    assert.deepEqual(['check', 'lock', 'pause'].map(after), ['refused', 'refused', 'failed']);
  });

  it('counts instead of a second one that its lock has refused', async () => {
    const cluster = new Cluster();
    const begin = (): Promise<SwitchoverReport> => (void cluster.runFirst(), Promise.resolve(refused));
    assert.equal(await resultOfAttempt(cluster, 'op.3', begin, never), failed);
  });

  it("is not confused with somebody else's", async () => {
    const cluster = Object.assign(new Cluster(), { holder: 'other' });
    assert.equal(await resultOfAttempt(cluster, 'op.3', () => Promise.resolve(refused), never), refused);
    assert.equal(await resultOfAttempt(cluster, 'op.3', undefined, never), undefined);
    assert.equal(resultOf(refused).failure, refused.message);
  });
});
