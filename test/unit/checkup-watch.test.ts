import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Checkup } from '../../src/domain/checks/checkup.js';
import {
  alarmMetric,
  checkupMetrics,
  CheckupWatch,
  type CheckupWatchOptions,
} from '../../src/member/observe/checkup-watch.js';
import { checkupWith, memberReport, slotWith } from '../fakes/checkup.js';
import { eventually } from '../support/eventually.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

type Monitor = NonNullable<CheckupWatchOptions['local']>['postgres'];

/** Scrapes a standby whose report in etcd says that it is the primary. */
async function scrape(
  checkup: Checkup,
  alarms: () => Promise<readonly string[]>,
): Promise<ReadonlyMap<string, number>> {
  let asked = 0;
  const postgres = {
    role: { kind: 'answered', inRecovery: true },
    replication: { kind: 'none' },
  } as unknown as Monitor;
  const doctor = { checkup: (): Promise<Checkup> => Promise.resolve(checkup).finally(() => (asked += 1)) };
  const checkups = new CheckupWatch({
    ...{ alarms: { list: alarms }, etcdTimeout: 1_000 },
    local: { doctor, postgres, report: () => Promise.resolve(memberReport('pg01')) },
  });
  const stop = new AbortController();
  const running = checkups.run(stop.signal);
  await new Promise(setImmediate);
  assert.equal(asked, 0, 'nothing must be asked before the first scrape');
  checkups.scraped();
  await eventually(() => checkups.checked.checkup !== undefined);
  stop.abort();
  await running;
  return new Map(
    [alarmMetric({ checkups }), ...checkupMetrics({ checkups })].flatMap(({ name, read }) =>
      read().map(({ value, labels }) => [[name, ...Object.values(labels ?? {})].join(' '), value] as const),
    ),
  );
}

describe('the metrics from the checkups', () => {
  it('show what the checkup, etcd and the report say', async () => {
    const checkup = checkupWith({
      configErrors: [{ file: 'a', line: 1, message: 'b', prevents: 'start' }],
      ...{ replayPaused: true, archive: { files: 3, age: 1_500, error: 'failed' } },
      slots: [slotWith('pg02', { retained: 9 })],
    });
    const found = await scrape(checkup, () => Promise.resolve(['NOSPACE']));
    const expected = {
      ...{
        pgcm_etcd_alarms: 1,
        pgcm_config_errors: 1,
        pgcm_replica_replay_paused: 1,
        pgcm_report_outdated: 1,
      },
      ...{ pgcm_commits_waiting: 0, pgcm_settings_pending_restart: 0, pgcm_member_unfit: 0 },
      'pgcm_archive_oldest_waiting_seconds postgres': 1.5,
      'pgcm_archive_failing postgres': 1,
      'pgcm_slot_retained_bytes pg02': 9,
    };
    assert.deepEqual(
      Object.keys(expected).map((name) => [name, found.get(name)]),
      Object.entries(expected),
    );
  });

  it('leave out what pgcm may not read, and have another checksum for other settings', async () => {
    const denied = (): Promise<never> => Promise.reject(new Error('permission denied'));
    const first = await scrape(checkupWith({ denied: ['pg_file_settings'] }), denied);
    assert.deepEqual([first.has('pgcm_config_errors'), first.has('pgcm_etcd_alarms')], [false, false]);
    const second = await scrape(checkupWith({ settings: [{ name: 'work_mem', value: '8MB' }] }), denied);
    assert.notEqual(
      first.get('pgcm_settings_checksum postgres'),
      second.get('pgcm_settings_checksum postgres'),
    );
    assert.equal(first.get('pgcm_settings_checksum pgcm'), second.get('pgcm_settings_checksum pgcm'));
  });
});
