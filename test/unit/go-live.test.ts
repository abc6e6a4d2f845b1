import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { goLiveFindings } from '../../src/checks/circumstances/go-live.js';
import type { Facts } from '../../src/checks/observe.js';
import type { BackupPicture } from '../../src/domain/backup/backup-standing.js';
import { firstNotifyState } from '../../src/domain/checks/notifications.js';
import type { SwitchoverReport } from '../../src/domain/cluster/switchover.js';
import type { JournalEntry } from '../../src/domain/operations/operation.js';
import { memberReport } from '../fakes/checkup.js';
import { healthyFacts } from '../fakes/facts.js';

const now = new Date('2030-03-01T00:00:00Z');
const [YESTERDAY, LONG_AGO] = ['2030-02-28T00:00:00Z', '2030-01-01T00:00:00Z'];

interface Past {
  readonly outcome?: SwitchoverReport['outcome'];
  readonly journal?: readonly Partial<JournalEntry>[];
  readonly backups?: Partial<BackupPicture>;
  readonly notifies?: boolean;
  readonly obeys?: boolean;
}

async function open({ outcome, journal = [], backups, notifies, obeys = true }: Past): Promise<unknown> {
  const reports = outcome === undefined ? [] : [{ outcome, startedAt: YESTERDAY } as SwitchoverReport];
  const notify = notifies === true ? { notify: { ...firstNotifyState('1'), senders: [] } } : {};
  const facts: Facts = {
    ...(await healthyFacts()).facts,
    topology: { kind: 'not-asked' },
    history: { kind: 'answer', value: { reports, problems: [] } },
    coordination: { kind: 'answer', value: { reports: [memberReport('pg01', { obeys })], ...notify } },
  };
  return goLiveFindings(facts, journal as JournalEntry[], backups as BackupPicture, now)[0]?.values['open'];
}

describe('the checklist before going live', () => {
  it('lists what a new cluster has not seen yet', async () => {
    assert.deepEqual(await open({ backups: {} }), ['switchover', 'failover', 'verification', 'alerts']);
    assert.deepEqual(await open({ outcome: 'done' }), ['failover', 'alerts']);
  });

  it('is gone when all is done', async () => {
    const journal = [{ kind: 'failover', at: YESTERDAY }] as const;
    assert.equal(
      await open({ outcome: 'done', journal, backups: { verifiedAt: YESTERDAY }, notifies: true }),
      undefined,
    );
  });

  it('leaves an old cluster alone, and one of another cluster manager', async () => {
    assert.equal(await open({ journal: [{ kind: 'repair', at: LONG_AGO }] }), undefined);
    assert.equal(await open({ obeys: false }), undefined);
  });
});
