import type { HistoryListing, HistoryStore } from '../../src/domain/stores.js';
import type { SwitchoverReport } from '../../src/domain/cluster/switchover.js';
import { switchoverReport } from '../../src/adapters/etcd/stores/switchover/history-store.js';
import { asStored } from './stored.js';

/** A switchover report with default values. `parts` overrides some of them. */
export function reportOf(id: string, parts: Partial<SwitchoverReport> = {}): SwitchoverReport {
  return {
    id,
    host: 'client01',
    pid: 77,
    startedAt: '2026-01-01T00:00:00.000Z',
    elapsed: 3_000,
    outcome: 'done',
    status: 0,
    message: 'pg02 is the primary',
    from: { name: 'pg01', address: '10.77.0.11' },
    to: { name: 'pg02', address: '10.77.0.12' },
    steps: [
      { name: 'check', ms: 80, error: '' },
      { name: 'migrate', ms: 2_600, error: '' },
      { name: 'release', ms: 70, error: '' },
    ],
    findings: [],
    forced: false,
    pause: 2_700,
    longestWait: undefined,
    ...parts,
  };
}

/** The history of switchovers, in memory. */
export class FakeHistory implements HistoryStore {
  reports: readonly SwitchoverReport[] = [];
  problems: readonly string[] = [];
  /** If this is set, all calls fail with this error. */
  failure: Error | undefined;

  add(report: SwitchoverReport): Promise<void> {
    if (this.failure !== undefined) return Promise.reject(this.failure);
    this.reports = [asStored(switchoverReport, report), ...this.reports].slice(0, 100);
    return Promise.resolve();
  }

  list(): Promise<HistoryListing> {
    if (this.failure !== undefined) return Promise.reject(this.failure);
    return Promise.resolve({ reports: this.reports, problems: this.problems });
  }
}
