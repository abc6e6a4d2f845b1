import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Inventory } from '../../src/adapters/pgbackrest/contents.js';
import { findRoute } from '../../src/operations/restore/route.js';
import { parseTarget } from '../../src/cli/backup/target.js';
import {
  DAY,
  NO_ARCHIVE,
  withArchiveSettings,
  type Backup,
  type BackupPolicy,
} from '../../src/domain/backup/backup.js';
import { dueBackup } from '../../src/domain/backup/backup-schedule.js';
import { backupStanding } from '../../src/domain/backup/backup-standing.js';
import { targetFrom, targetText } from '../../src/domain/backup/restore-target.js';
import { EMPTY_SPEC } from '../../src/domain/operations/spec.js';
import { PLACEHOLDER } from '../../src/adapters/postgres/wal/histories.js';
import { historyName } from '../../src/adapters/postgres/wal/timeline-history.js';
import { repositoryRecord } from '../../src/adapters/etcd/stores/operations/backup-records.js';

const HOUR = DAY / 24;
const iso = (time: number) => new Date(time).toISOString();
const policy: BackupPolicy = {
  ...{ repository: 'r', location: '/backups', isOn: true, every: DAY, offset: 2 * HOUR, fullEvery: 7 * DAY },
  ...{ verifyEvery: 7 * DAY, keep: '14d', scratch: '', fullAfter: undefined },
};
const backup = (began: number, isFull: boolean): Backup => ({
  ...{
    label: String(began),
    isFull,
    startedAt: iso(began),
    endedAt: iso(began + 60_000),
    size: 1,
    storedSize: 1,
  },
});

describe('the schedule of backups', () => {
  it('makes one at once, then one each night, and a full one each week', () => {
    const made: Backup[] = [];
    for (let now = 12 * HOUR; now < 15 * DAY; now += HOUR) {
      const due = dueBackup(policy, made, now);
      if (due !== undefined) made.push(backup(now, due === 'full'));
    }
    assert.equal(made.map(({ isFull }) => (isFull ? 'F' : 'd')).join(''), 'FddddddFddddddF');
    assert.ok(made.slice(1).every(({ startedAt }) => startedAt.includes('T02:00')));
  });

  it('makes up for a missed night once, and makes a full one after a restore', () => {
    assert.equal(dueBackup(policy, [backup(2 * HOUR, true)], 3.5 * DAY), 'differential');
    assert.equal(dueBackup(policy, [backup(2 * HOUR, true), backup(3.5 * DAY, false)], 3.6 * DAY), undefined);
    assert.equal(
      dueBackup({ ...policy, fullAfter: iso(3 * HOUR) }, [backup(2 * HOUR, true)], 4 * HOUR),
      'full',
    );
  });

  it('reports a backup that is overdue', () => {
    const state = {
      repository: 'r',
      backups: [backup(0, true)],
      archivedAt: undefined,
      problem: '',
      last: undefined,
      flushed: '',
    };
    const known = { reports: [], spec: { ...EMPTY_SPEC, backup: policy }, backups: { state, requests: [] } };
    assert.deepEqual(backupStanding(known, 1.5 * DAY).problems, []);
    const [overdue] = backupStanding(known, 3.5 * DAY).problems;
    assert.deepEqual(
      [overdue?.code, Math.floor(Number(overdue?.values['age']) / DAY)],
      ['backup-overdue', 3],
    );
  });
});

describe('the target of a restore', () => {
  const now = new Date('2030-06-01T00:00Z');

  it('is read as PostgreSQL and its log write times', () => {
    for (const text of [
      '2030-01-31 14:05:00+01',
      '2030-01-31 13:05:00.000 UTC',
      '2030-01-31T18:35+0530',
      ' 2030-01-31t13:05z ',
    ])
      assert.equal(targetText(parseTarget(text, now)), 'time:2030-01-31T13:05:00.000Z', text);
    for (const text of ['latest', '16/B374D848', "point:it's: time"])
      assert.deepEqual(targetFrom(targetText(parseTarget(text, now))), parseTarget(text, now));
  });

  it('is refused if it is unclear', () => {
    for (const [text, why] of [
      ['2030-01-31 14:05', /no time zone/],
      ['2030-01-31 14:05 CST', /CST means -06 in North America/],
      ['2030-02-30 14:05Z', /there is no/],
      ['2031-01-01 00:00Z', /in the future/],
      ['yesterday', /not valid/],
    ] as const)
      assert.throws(() => parseTarget(text, now), why);
  });
});

describe('the way to a time', () => {
  // A failover at hour 2 (timeline 2), a restore to hour 1 at hour 4 (timeline 5), and its promotion (timeline 6).
  const failover = '1\t0/2000000\tno recovery target specified\n';
  const restore = '1\t0/1800000\tbefore 1970-01-01 01:00:00+00\n';
  const histories = new Map([
    [2, [2, failover]],
    [3, [4, PLACEHOLDER]],
    [4, [4, PLACEHOLDER]],
    [5, [4, restore]],
    [6, [4, `${restore}\n5\t0/3000000\tno recovery target specified\n`]],
  ] as const as [number, [number, string]][]);
  const stored = (hour: number, timeline: number, end: bigint) => ({
    ...backup(hour * HOUR, true),
    timeline,
    end,
  });
  const inventory: Inventory = {
    database: undefined,
    backups: [
      stored(0, 1, 0x1000000n),
      stored(1.5, 1, 0x1900000n),
      stored(3, 2, 0x2800000n),
      stored(6, 6, 0x4000000n),
    ],
    archive: { folder: 'a', last: '000000060000000000000009' },
  };
  const source = {
    inventory: () => Promise.resolve({ ...inventory, archives: ['a'] }),
    list: (folder: string) =>
      Promise.resolve(
        new Map(
          folder === 'a'
            ? [...histories].map(([timeline, [hour]]) => [historyName(timeline), new Date(hour * HOUR)])
            : [['000000060000000000000009-1.zst', new Date(8 * HOUR)]],
        ),
      ),
    history: (_: string, name: string) =>
      Promise.resolve(histories.get(Number.parseInt(name.slice(0, 8), 16))?.[1]),
  };
  const route = async (hour: number, from = source) => {
    const found = await findRoute(
      from,
      { kind: 'time', time: new Date(hour * HOUR) },
      new AbortController().signal,
    );
    return [found.timeline, Number(found.backups[0].label) / HOUR];
  };

  it('follows the line of history that the cluster had at that time, from the newest backup on that line', async () => {
    assert.deepEqual(await Promise.all([1, 1.9, 3.5, 5, 7].map((hour) => route(hour))), [
      [2, 0],
      [2, 1.5],
      [2, 3],
      [6, 0],
      [6, 6],
    ]);
  });

  it('is found in a copy, whose files have lost their times', async () => {
    const list = async (folder: string) =>
      new Map([...(await source.list(folder)).keys()].map((name) => [name, new Date(DAY)]));
    assert.deepEqual(await route(3.5, { ...source, list }), [2, 3]);
    assert.deepEqual(await route(7, { ...source, list }), [6, 6]);
  });

  it('does not exist before the first backup or after the last WAL', async () => {
    for (const hour of [0.001, 9])
      await assert.rejects(route(hour), /cannot be restored. The backups reach from/);
  });
});

it("a stored repository keeps the lines of its CA's certificate", () => {
  const given = {
    id: 'a1',
    options: {},
    authority: '-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n',
  };
  assert.deepEqual(repositoryRecord.parse(Buffer.from(repositoryRecord.stored(given)), 'the key'), given);
});

it("an archive_library replaces the new cluster's archive_command, but not the site's own", () => {
  const library = { archive_library: 'basic_archive' };
  for (const without of [undefined, { ...policy, isOn: false }]) {
    assert.equal(withArchiveSettings(library, without)['archive_command'], '');
    assert.equal(
      withArchiveSettings({ ...library, archive_command: 'cp' }, without)['archive_command'],
      'cp',
    );
  }
  assert.deepEqual(withArchiveSettings({ archive_library: '' }, undefined), { archive_library: '' });
  assert.equal(withArchiveSettings({}, { ...policy, isOn: false })['archive_command'], NO_ARCHIVE);
});
