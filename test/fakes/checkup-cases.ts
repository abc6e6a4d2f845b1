import { statusFindings, switchoverFindings } from '../../src/checks/findings/all.js';
import type { Facts } from '../../src/checks/observe.js';
import { uncoded } from '../../src/domain/problems/problem.js';
import type { Checkup, ConfigError, IdAge, ServerCheckup } from '../../src/domain/checks/checkup.js';
import type { Topology } from '../../src/domain/cluster/topology.js';
import type { MemberReport } from '../../src/domain/cluster/coordination.js';
import { checkupWith, MEGABYTE, memberReport, slotWith } from './checkup.js';
import { healthyFacts, withInspection } from './facts.js';
import { type Finding } from '../../src/domain/checks/finding.js';
import { foreign } from '../../src/domain/problems/problem.js';
import type { Expected } from '../support/found.js';

/** pg01 is the primary, pg02 the synchronous standby, and pg03 another standby. */
export const names = ['pg01', 'pg02', 'pg03'];

export type Change = (facts: Facts) => Facts;

export const all =
  (...changes: readonly Change[]): Change =>
  (facts) =>
    changes.reduce((now, change) => change(now), facts);

export const on =
  (name: string, server: Partial<ServerCheckup>, more: Partial<Checkup> = {}): Change =>
  (facts) =>
    withInspection(facts, name, (found) => ({ ...found, checkup: checkupWith(server, more) }));

export const reports =
  (member = '', parts: Partial<MemberReport> = {}, ofPrimary = {}): Change =>
  (facts) => ({
    ...facts,
    coordination: {
      kind: 'answer',
      value: {
        reports: names.map((name) =>
          memberReport(name, name === member ? parts : name === 'pg01' ? ofPrimary : {}),
        ),
      },
    },
  });

export const topology = (change: (found: Topology) => Topology): Change =>
  all(
    ...names.map(
      (name): Change =>
        (facts) =>
          withInspection(facts, name, (found) => ({
            ...found,
            manager: found.manager && { ...found.manager, topology: change(found.manager.topology) },
          })),
    ),
  );

export const down =
  (name: string): Change =>
  (facts) =>
    withInspection(facts, name, (found) => ({ ...found, postgres: undefined }));

const error = (prevents: ConfigError['prevents']): Partial<ServerCheckup> => ({
  configErrors: [{ file: '/etc/a.conf', line: 7, message: 'syntax error', prevents }],
});
export const replay = (name: string, megabytes: number, delay: number): Change =>
  on('pg01', { replays: [{ name, address: '', backlog: megabytes * MEGABYTE, delay }] });
export const disk = (name: string, free: number, size = 10_000): Change =>
  on(name, {}, { disks: [{ holds: 'wal', path: '/wal', free: free * MEGABYTE, size: size * MEGABYTE }] });
export const badPage = (name: string): Change =>
  on(name, { checksumFailures: [{ database: 'shop', count: 2, lastAt: '2030-01-31T03:00:00Z' }] });
export const aged = (of: IdAge['of'], age: number, server: Partial<ServerCheckup> = {}): Change =>
  on('pg01', { idAges: [{ of, database: 'shop', age, stopAge: 2.1e9 }], ...server });
const sender =
  (name: string, state: string): Change =>
  (facts) =>
    withInspection(facts, name, ({ postgres, ...found }) => ({
      ...found,
      postgres: postgres && {
        ...postgres,
        senders: [
          ...postgres.senders,
          { name: 'barman', address: '10.0.0.9', state, syncState: 'async', lag: 0, stale: undefined },
        ],
      },
    }));
export const capture = slotWith('capture', { logical: true });
export const copied = { ...capture, copied: true };

export async function judge(change: Change): Promise<Record<'status' | 'switchover', readonly Finding[]>> {
  const { facts: plain, options } = await healthyFacts();
  const facts = all(...names.map((name) => on(name, {})), reports(), change)(plain);
  return {
    status: statusFindings(facts, () => true),
    switchover: switchoverFindings(facts, options, 'own').filter(({ kind }) => kind !== 'no-history'),
  };
}

type Weight = Finding['weight'] | undefined;

/** The situation, the kind of finding, its weight in `pgcm status` and in a switchover, and what it says. */
export const cases: readonly (readonly [string, Change, string, Weight, Weight, Expected?])[] = [
  [
    'a bad page on the primary',
    all(badPage('pg01'), reports('pg01', { obeys: true })),
    'bad-page',
    'forbids',
    'notice',
  ],
  [
    'a bad page that only a copy has met',
    reports('pg03', { record: 7, badPage: 'base/5/9' }, { primaryOf: 7 }),
    'bad-page',
    'forbids',
    'notice',
  ],
  ['a bad page on a standby', badPage('pg03'), 'bad-page', 'forbids', 'notice'],
  [
    'a broken file on the primary',
    on('pg01', error('reload')),
    'config-error',
    'forbids',
    'overridable',
    [
      'config-file-error',
      ['pg01'],
      { file: '/etc/a.conf', line: 7, prevents: 'reload', error: foreign('syntax error') },
    ],
  ],
  [
    'a read-only target',
    on('pg02', { readOnly: true }),
    'read-only',
    'forbids',
    'overridable',
    ['standby-read-only', ['pg02'], { isInSpec: false }],
  ],
  ['a broken file on the target', on('pg02', error('reload')), 'unfit', undefined, 'forbids'],
  [
    'an error that prevents only a start',
    on('pg03', error('start')),
    'config-error',
    'forbids',
    'overridable',
    ['config-file-error', ['pg03'], { prevents: 'start' }],
  ],
  [
    'an error that PostgreSQL ignores',
    on('pg02', error('none')),
    'config-error',
    'notice',
    'notice',
    ['config-file-error', ['pg02'], { prevents: 'none' }],
  ],
  [
    'a pending restart',
    on('pg02', { pendingRestart: [{ name: 'shared_buffers', overridden: false }] }),
    'pending-restart',
    'notice',
    'notice',
    ['setting-needs-restart', ['pg02'], { settings: ['shared_buffers'] }],
  ],
  [
    'a lowered value that pgcm overrides',
    on('pg02', { pendingRestart: [{ name: 'max_connections', overridden: true }] }),
    'pending-restart',
    'notice',
    'notice',
    ['setting-held-for-standby', ['pg02'], { settings: ['max_connections'] }],
  ],
  [
    'a setting that differs',
    on('pg02', { settings: [{ name: 'work_mem', value: '8MB' }] }),
    'settings-differ',
    'notice',
    'notice',
    [
      'setting-differs',
      [],
      {
        name: 'work_mem',
        groups: [
          [undefined, ['pg01', 'pg03']],
          ['8MB', ['pg02']],
        ],
      },
    ],
  ],
  [
    'another sync-mode',
    on('pg03', {}, { options: [{ name: 'sync-mode', value: 'strict' }] }),
    'settings-differ',
    'notice',
    'notice',
    [
      'option-differs',
      [],
      {
        name: 'sync-mode',
        groups: [
          ['async', ['pg01', 'pg02']],
          ['strict', ['pg03']],
        ],
      },
    ],
  ],
  [
    'a member on another build',
    on('pg02', {}, { build: 'b0' }),
    'builds-differ',
    'notice',
    'notice',
    [
      'pgcm-builds-differ',
      [],
      {
        groups: [
          ['b1', ['pg01', 'pg03']],
          ['b0', ['pg02']],
        ],
      },
    ],
  ],
  [
    'paused replay on the synchronous standby',
    on('pg02', { replayPaused: true }),
    'replay-paused',
    'forbids',
    'overridable',
    ['replay-is-paused', ['pg02']],
  ],
  [
    'paused replay on another standby',
    on('pg03', { replayPaused: true }),
    'replay-paused',
    'notice',
    'notice',
    ['replay-is-paused', ['pg03']],
  ],
  [
    'a long replay lag of the synchronous standby',
    replay('pg02', 84, 20_000),
    'replay-lag',
    'forbids',
    'overridable',
    ['replay-backlog', ['pg02'], { bytes: 84 * MEGABYTE, delay: 20_000 }],
  ],
  [
    'a short replay lag of the synchronous standby',
    replay('pg02', 84, 3_000),
    'replay-lag',
    'notice',
    'overridable',
    ['replay-backlog', ['pg02'], { bytes: 84 * MEGABYTE }],
  ],
  [
    'a small but old replay lag',
    replay('pg02', 1, 60_000),
    'replay-lag',
    'notice',
    'notice',
    ['replay-backlog', ['pg02'], { bytes: MEGABYTE }],
  ],
  [
    'a long replay lag of another standby',
    replay('pg03', 84, 20_000),
    'replay-lag',
    'notice',
    'notice',
    ['replay-backlog', ['pg03']],
  ],
  [
    'a failing archive',
    on('pg01', { archive: { files: 1, age: 0, error: 'could not' } }),
    'archive-failing',
    'notice',
    'notice',
    ['archive-command-fails', ['pg01'], { error: foreign('could not') }],
  ],
  [
    'a slow archive',
    on('pg01', { archive: { files: 3, age: 20_000, error: undefined } }),
    'archive-slow',
    'notice',
    'notice',
    ['archive-is-slow', ['pg01'], { files: 3, age: 20_000 }],
  ],
  [
    'unarchived WAL of a former primary',
    on('pg03', {}, { spool: { files: 9, age: 0, error: undefined } }),
    'archive-slow',
    'notice',
    'notice',
    ['spool-waits', ['pg03'], { files: 9 }],
  ],
  [
    'a full disk on the primary',
    disk('pg01', 100),
    'disk-full',
    'forbids',
    'notice',
    ['disk-nearly-full', ['pg01'], { path: '/wal', free: 100 * MEGABYTE, size: 10_000 * MEGABYTE }],
  ],
  [
    'a full disk on the target',
    disk('pg02', 100),
    'disk-full',
    'forbids',
    'overridable',
    ['disk-nearly-full', ['pg02']],
  ],
  [
    'a full disk on another standby',
    disk('pg03', 100),
    'disk-full',
    'notice',
    'notice',
    ['disk-nearly-full', ['pg03']],
  ],
  [
    'a large disk that is 95% full',
    disk('pg01', 50_000, 1_000_000),
    'disk-full',
    'notice',
    'notice',
    ['disk-nearly-full', ['pg01']],
  ],
  [
    'a disk that is filling up',
    disk('pg01', 900),
    'disk-full',
    'notice',
    'notice',
    ['disk-nearly-full', ['pg01']],
  ],
  [
    'a slot with an old xmin',
    on('pg01', { slots: [slotWith('gone', { xminAge: 200_000 })] }),
    'slot',
    'notice',
    'notice',
    ['unused-slot-lags', ['pg01'], { name: 'gone', hasOldXmin: true }],
  ],
  [
    'a slot with much WAL',
    on('pg02', { slots: [slotWith('gone', { retained: 2_048 * MEGABYTE, oversized: true })] }),
    'slot',
    'notice',
    'notice',
    ['unused-slot-lags', ['pg02'], { oversized: true, retained: 2_048 * MEGABYTE }],
  ],
  [
    'a weak synchronous_commit',
    on('pg01', { weakCommits: ['off for the role app'] }),
    'weak-commit',
    'notice',
    'notice',
    ['synchronous-commit-weak', ['pg01'], { places: ['off for the role app'] }],
  ],
  ['commits that wait', on('pg01', { commitsWait: 'pgcm blocks them' }), 'commits-wait', 'forbids', 'notice'],
  ['a read-only primary', on('pg01', { readOnly: true }), 'read-only', 'forbids', 'notice'],
  [
    'a full etcd',
    (facts) => ({ ...facts, alarms: { kind: 'answer', value: ['NOSPACE'] } }),
    'etcd-alarm',
    'forbids',
    'forbids',
  ],
  ['an outdated report', reports('pg03', { state: 'stopped' }), 'outdated-report', 'forbids', 'notice'],
  [
    'an unfit synchronous standby',
    reports('pg02', { unfit: uncoded('it is odd') }),
    'unfit',
    'forbids',
    'forbids',
  ],
  [
    'another unfit standby',
    reports('pg03', { unfit: uncoded('it is odd') }),
    'unfit',
    'notice',
    'notice',
    ['could-not-take-over', ['pg03'], { why: { text: 'it is odd' } }],
  ],
  [
    'a PostgreSQL that does not start',
    all(down('pg03'), reports('pg03', { state: 'stopped', problem: uncoded('FATAL: no') })),
    'postgres-error',
    'forbids',
    'notice',
  ],
  [
    'commits that the primary lacks',
    reports('pg03', { keptCommits: uncoded('pg03 has 3 commits') }),
    'missing-commits',
    'forbids',
    'notice',
  ],
  [
    'a stopped copy',
    reports('pg03', { streams: false, stoppedCopy: uncoded('base/5/9') }),
    'copy-stopped',
    'forbids',
    'notice',
  ],
  [
    'a stopped copy on a member that streams',
    reports('pg03', { stoppedCopy: uncoded('base/5/9') }),
    'copy-stopped',
    'notice',
    'notice',
  ],
  [
    'a role without the rights',
    on('pg02', { denied: ['pg_file_settings'] }, { runsPostgres: false }),
    'not-checked',
    'notice',
    'notice',
    ['checkup-denied', ['pg02'], { denied: ['pg_file_settings'] }],
  ],
  [
    'a checkup that fails with a weak role',
    on('pg01', {}, { runsPostgres: false, server: undefined, failure: 'no login' }),
    'not-checked',
    'notice',
    'notice',
    ['checkup-failed', ['pg01'], { error: foreign('no login') }],
  ],
  [
    'a checkup that fails with the superuser',
    on('pg01', {}, { server: undefined, failure: 'timeout' }),
    'not-checked',
    'forbids',
    'notice',
    ['checkup-failed', ['pg01'], { error: foreign('timeout') }],
  ],
  [
    'old IDs',
    aged('transaction', 1.2e9),
    'wraparound',
    'notice',
    'notice',
    ['ids-run-out', ['pg01'], { database: 'shop', age: 1.2e9, cause: undefined }],
  ],
  [
    'very old IDs, and a slot that is too young to be the cause',
    aged('transaction', 1.6e9, { slots: [slotWith('feed', { xminAge: 5_000 })] }),
    'wraparound',
    'forbids',
    'notice',
    ['ids-run-out', ['pg01'], { cause: undefined }],
  ],
  [
    "old IDs, and a member's slot whose cause is unknown",
    aged('transaction', 1.6e9, { slots: [slotWith('pg03', { active: true, xminAge: 1.6e9 })] }),
    'wraparound',
    'forbids',
    'notice',
    [
      'ids-run-out',
      ['pg01'],
      { cause: { code: 'xmin-of-standby-slot', values: { standby: 'pg03', active: true } } },
    ],
  ],
  [
    'no transaction ID left',
    aged('transaction', 2.1e9),
    'wraparound-stop',
    'forbids',
    'overridable',
    ['transaction-ids-used-up', ['pg01']],
  ],
  [
    'no multixact ID left',
    aged('multixact', 2.1e9),
    'wraparound',
    'forbids',
    'notice',
    ['ids-run-out', ['pg01'], { of: 'multixact', age: 2.1e9 }],
  ],
  [
    'a slot of a backup tool',
    on('pg01', { slots: [slotWith('barman')] }),
    'physical-slots',
    'notice',
    'forbids',
  ],
  [
    'a slot that is left on a standby',
    on('pg03', { slots: [slotWith('barman')] }),
    'left-slot',
    'notice',
    undefined,
    ['slot-left-on-standby', ['pg03'], { name: 'barman' }],
  ],
  ['a receiver of another program', sender('pg01', 'streaming'), 'direct-clients', undefined, 'notice'],
  ['a base backup from the target', sender('pg02', 'backup'), 'base-backup', undefined, 'notice'],
  ['a logical slot', on('pg01', { slots: [capture] }), 'logical-slots', 'notice', 'forbids'],
  [
    'a failover slot without a copy on the target',
    all(on('pg01', { slots: [copied] }), on('pg03', { slots: [{ ...copied, synced: true }] })),
    'slot-not-ready',
    'notice',
    'forbids',
  ],
  [
    'a failover slot without a copy on another standby',
    all(on('pg01', { slots: [copied] }), on('pg02', { slots: [{ ...copied, synced: true }] })),
    'slot-not-ready',
    'notice',
    undefined,
  ],
  [
    'a logical slot with a stale copy on the target',
    all(on('pg01', { slots: [capture] }), on('pg02', { slots: [capture] })),
    'logical-slots',
    'notice',
    'forbids',
  ],
  [
    'standbys that stream but may not be promoted',
    topology((found) => ({
      ...found,
      members: found.members.map((one) => ({ ...one, syncState: 'async' })),
    })),
    'no-sync-standby',
    'forbids',
    'forbids',
  ],
];
