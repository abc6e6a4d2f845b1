import assert from 'node:assert/strict';
import { before, describe, it } from 'node:test';
import { statusFindings, switchoverFindings } from '../../src/checks/findings/all.js';
import { unloggedFindings } from '../../src/checks/findings/losses.js';
import type { Facts } from '../../src/checks/observe.js';
import type { Checkup, ConfigError, IdAge, ServerCheckup } from '../../src/domain/checks/checkup.js';
import type { Topology } from '../../src/domain/cluster/topology.js';
import type { MemberReport } from '../../src/domain/cluster/coordination.js';
import { checkupWith, MEGABYTE, memberReport, slotWith } from '../fakes/checkup.js';
import { healthyFacts, withInspection, withNode } from '../fakes/facts.js';
import { commitFindings } from '../../src/checks/findings/readiness.js';
import { EMPTY_SPEC } from '../../src/domain/operations/spec.js';
import { describeFinding, type Finding } from '../../src/domain/checks/finding.js';

/** pg01 is the primary, pg02 the synchronous standby, and pg03 another standby. */
const names = ['pg01', 'pg02', 'pg03'];

type Change = (facts: Facts) => Facts;

const all =
  (...changes: readonly Change[]): Change =>
  (facts) =>
    changes.reduce((now, change) => change(now), facts);

const on =
  (name: string, server: Partial<ServerCheckup>, more: Partial<Checkup> = {}): Change =>
  (facts) =>
    withInspection(facts, name, (found) => ({ ...found, checkup: checkupWith(server, more) }));

const released =
  (name: string): Change =>
  (facts) =>
    withInspection(facts, name, (found) => ({ ...found, checkup: undefined }));

const reports =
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

const topology = (change: (found: Topology) => Topology): Change =>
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

const down =
  (name: string): Change =>
  (facts) =>
    withInspection(facts, name, (found) => ({ ...found, postgres: undefined }));

const error = (prevents: ConfigError['prevents']): Partial<ServerCheckup> => ({
  configErrors: [{ file: '/etc/a.conf', line: 7, message: 'syntax error', prevents }],
});
const replay = (name: string, megabytes: number, delay: number): Change =>
  on('pg01', { replays: [{ name, address: '', backlog: megabytes * MEGABYTE, delay }] });
const disk = (name: string, free: number, size = 10_000): Change =>
  on(name, {}, { disks: [{ holds: 'wal', path: '/wal', free: free * MEGABYTE, size: size * MEGABYTE }] });
const badPage = (name: string): Change =>
  on(name, { checksumFailures: [{ database: 'shop', count: 2, lastAt: '2030-01-31T03:00:00Z' }] });
const aged = (of: IdAge['of'], age: number, server: Partial<ServerCheckup> = {}): Change =>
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
const capture = slotWith('capture', { logical: true });
const copied = { ...capture, copied: true };

async function judge(change: Change): Promise<Record<'status' | 'switchover', readonly Finding[]>> {
  const { facts: plain, options } = await healthyFacts();
  const facts = all(...names.map((name) => on(name, {})), reports(), change)(plain);
  return {
    status: statusFindings(facts, () => true),
    switchover: switchoverFindings(facts, options, 'own').filter(({ kind }) => kind !== 'no-history'),
  };
}

type Weight = Finding['weight'] | undefined;

/** The situation, the kind of finding, its text, and its weight in `pgcm status` and in a switchover. */
const cases: readonly (readonly [string, Change, string, RegExp, Weight, Weight])[] = [
  [
    'a bad page on the primary',
    all(badPage('pg01'), reports('pg01', { obeys: true })),
    'bad-page',
    /^pg01: .*2 in the database shop.*failover --to pg02.*pgcm rebuild pg01/,
    'forbids',
    'notice',
  ],
  [
    'a bad page that only a copy has met',
    reports('pg03', { record: 7, badPage: 'base/5/9' }, { primaryOf: 7 }),
    'bad-page',
    /^pg01: .*base.5.9.*failover --to pg02/,
    'forbids',
    'notice',
  ],
  [
    'a bad page on a standby',
    badPage('pg03'),
    'bad-page',
    /^pg03: .*check that pg01 can read/,
    'forbids',
    'notice',
  ],
  [
    'a broken file on the primary',
    on('pg01', error('reload')),
    'config-error',
    /^pg01: error in \/etc\/a.conf, line 7: syntax error/,
    'forbids',
    'overridable',
  ],
  [
    'a read-only target',
    on('pg02', { readOnly: true }),
    'read-only',
    /^pg02: .*would refuse writes/,
    'forbids',
    'overridable',
  ],
  [
    'a broken file on the target',
    on('pg02', error('reload')),
    'unfit',
    /^pg02: .*ignores reloads/,
    undefined,
    'forbids',
  ],
  [
    'an error that prevents only a start',
    on('pg03', error('start')),
    'config-error',
    /would not start/,
    'forbids',
    'overridable',
  ],
  [
    'an error that PostgreSQL ignores',
    on('pg02', error('none')),
    'config-error',
    /ignores this file/,
    'notice',
    'notice',
  ],
  [
    'a pending restart',
    on('pg02', { pendingRestart: [{ name: 'shared_buffers', overridden: false }] }),
    'pending-restart',
    /restarted .* shared_buffers/,
    'notice',
    'notice',
  ],
  [
    'a lowered value that pgcm overrides',
    on('pg02', { pendingRestart: [{ name: 'max_connections', overridden: true }] }),
    'pending-restart',
    /max_connections is not in effect yet/,
    'notice',
    'notice',
  ],
  [
    'a setting that differs',
    on('pg02', { settings: [{ name: 'work_mem', value: '8MB' }] }),
    'settings-differ',
    /work_mem differs: the default on pg01, pg03; 8MB on pg02/,
    'notice',
    'notice',
  ],
  [
    'another sync-mode',
    on('pg03', {}, { options: [{ name: 'sync-mode', value: 'strict' }] }),
    'settings-differ',
    /sync-mode differs: async on pg01, pg02; strict on pg03/,
    'notice',
    'notice',
  ],
  [
    'a member on the released build',
    released('pg02'),
    'builds-differ',
    /b1 on pg01, pg03; 0.1.0 or older on pg02/,
    'notice',
    'notice',
  ],
  [
    'paused replay on the synchronous standby',
    on('pg02', { replayPaused: true }),
    'replay-paused',
    /pg_wal_replay_resume/,
    'forbids',
    'overridable',
  ],
  [
    'paused replay on another standby',
    on('pg03', { replayPaused: true }),
    'replay-paused',
    /^pg03/,
    'notice',
    'notice',
  ],
  [
    'a long replay lag of the synchronous standby',
    replay('pg02', 84, 20_000),
    'replay-lag',
    /84 MB .* 20s behind/,
    'forbids',
    'overridable',
  ],
  [
    'a short replay lag of the synchronous standby',
    replay('pg02', 84, 3_000),
    'replay-lag',
    /84 MB/,
    'notice',
    'overridable',
  ],
  ['a small but old replay lag', replay('pg02', 1, 60_000), 'replay-lag', /1 MB/, 'notice', 'notice'],
  [
    'a long replay lag of another standby',
    replay('pg03', 84, 20_000),
    'replay-lag',
    /^pg03/,
    'notice',
    'notice',
  ],
  [
    'a failing archive',
    on('pg01', { archive: { files: 1, age: 0, error: 'could not' } }),
    'archive-failing',
    /could not/,
    'notice',
    'notice',
  ],
  [
    'a slow archive',
    on('pg01', { archive: { files: 3, age: 20_000, error: undefined } }),
    'archive-slow',
    /3 files wait, the oldest for 20s/,
    'notice',
    'notice',
  ],
  [
    'unarchived WAL of a former primary',
    on('pg03', {}, { spool: { files: 9, age: 0, error: undefined } }),
    'archive-slow',
    /^pg03: .*9 files/,
    'notice',
    'notice',
  ],
  [
    'a full disk on the primary',
    disk('pg01', 100),
    'disk-full',
    /\/wal is nearly full: 100 MB of 9.8 GB/,
    'forbids',
    'notice',
  ],
  ['a full disk on the target', disk('pg02', 100), 'disk-full', /^pg02/, 'forbids', 'overridable'],
  ['a full disk on another standby', disk('pg03', 100), 'disk-full', /^pg03/, 'notice', 'notice'],
  [
    'a large disk that is 95% full',
    disk('pg01', 50_000, 1_000_000),
    'disk-full',
    /^pg01/,
    'notice',
    'notice',
  ],
  ['a disk that is filling up', disk('pg01', 900), 'disk-full', /^pg01/, 'notice', 'notice'],
  [
    'a slot with an old xmin',
    on('pg01', { slots: [slotWith('gone', { xminAge: 200_000 })] }),
    'slot',
    /unused replication slot gone .*VACUUM.*pg_drop_replication_slot\('gone'\)/,
    'notice',
    'notice',
  ],
  [
    'a slot with much WAL',
    on('pg02', { slots: [slotWith('gone', { retained: 2_048 * MEGABYTE, oversized: true })] }),
    'slot',
    /retains 2 GB/,
    'notice',
    'notice',
  ],
  [
    'a weak synchronous_commit',
    on('pg01', { weakCommits: ['off for the role app'] }),
    'weak-commit',
    /off for the role app/,
    'notice',
    'notice',
  ],
  [
    'commits that wait',
    on('pg01', { commitsWait: 'pgcm blocks them' }),
    'commits-wait',
    /commits wait: pgcm blocks them/,
    'forbids',
    'notice',
  ],
  [
    'a read-only primary',
    on('pg01', { readOnly: true }),
    'read-only',
    /default_transaction_read_only/,
    'forbids',
    'notice',
  ],
  [
    'a full etcd',
    (facts) => ({ ...facts, alarms: { kind: 'answer', value: ['NOSPACE'] } }),
    'etcd-alarm',
    /out of space.*pgcm repair-etcd/,
    'forbids',
    'forbids',
  ],
  [
    'an outdated report',
    reports('pg03', { state: 'stopped' }),
    'outdated-report',
    /says stopped, but PostgreSQL runs as a standby/,
    'forbids',
    'notice',
  ],
  [
    'an unfit synchronous standby',
    reports('pg02', { unfit: 'it is odd' }),
    'unfit',
    /it is odd/,
    'forbids',
    'forbids',
  ],
  [
    'another unfit standby',
    reports('pg03', { unfit: 'it is odd' }),
    'unfit',
    /it is odd/,
    'notice',
    'notice',
  ],
  [
    'a PostgreSQL that does not start',
    all(down('pg03'), reports('pg03', { state: 'stopped', problem: 'FATAL: no' })),
    'postgres-error',
    /^pg03: .*FATAL: no/,
    'forbids',
    'notice',
  ],
  [
    'commits that the primary lacks',
    reports('pg03', { keptCommits: 'pg03 has 3 commits' }),
    'missing-commits',
    /pg03 has 3 commits/,
    'forbids',
    'notice',
  ],
  [
    'a stopped copy',
    reports('pg03', { streams: false, stoppedCopy: 'base/5/9' }),
    'copy-stopped',
    /base.5.9/,
    'forbids',
    'notice',
  ],
  [
    'a stopped copy on a member that streams',
    reports('pg03', { stoppedCopy: 'base/5/9' }),
    'copy-stopped',
    /base.5.9/,
    'notice',
    'notice',
  ],
  [
    'a role without the rights',
    on('pg02', { denied: ['pg_file_settings'] }, { runsPostgres: false }),
    'not-checked',
    /pg_file_settings/,
    'notice',
    'notice',
  ],
  [
    'a checkup that fails with a weak role',
    on('pg01', {}, { runsPostgres: false, server: undefined, failure: 'no login' }),
    'not-checked',
    /no login/,
    'notice',
    'notice',
  ],
  [
    'a checkup that fails with the superuser',
    on('pg01', {}, { server: undefined, failure: 'timeout' }),
    'not-checked',
    /timeout/,
    'forbids',
    'notice',
  ],
  [
    'old IDs',
    aged('transaction', 1.2e9),
    'wraparound',
    /900,000,000 .* shop. pgcm sees nothing.*vacuumdb/,
    'notice',
    'notice',
  ],
  [
    'very old IDs, and a slot that is too young to be the cause',
    aged('transaction', 1.6e9, { slots: [slotWith('feed', { xminAge: 5_000 })] }),
    'wraparound',
    /pgcm sees nothing/,
    'forbids',
    'notice',
  ],
  [
    "old IDs, and a member's slot whose cause is unknown",
    aged('transaction', 1.6e9, { slots: [slotWith('pg03', { active: true, xminAge: 1.6e9 })] }),
    'wraparound',
    /^(?!.*pg_drop).*the feedback of the standby pg03.*on pg03, end the oldest transaction/,
    'forbids',
    'notice',
  ],
  [
    'no transaction ID left',
    aged('transaction', 2.1e9),
    'wraparound-stop',
    /refuses all writes/,
    'forbids',
    'overridable',
  ],
  [
    'no multixact ID left',
    aged('multixact', 2.1e9),
    'wraparound',
    /refuses to lock a row/,
    'forbids',
    'notice',
  ],
  [
    'a slot of a backup tool',
    on('pg01', { slots: [slotWith('barman')] }),
    'physical-slots',
    /barman/,
    undefined,
    'forbids',
  ],
  [
    'a slot that is left on a standby',
    on('pg03', { slots: [slotWith('barman')] }),
    'left-slot',
    /^pg03: .*barman/,
    'notice',
    undefined,
  ],
  [
    'a receiver of another program',
    sender('pg01', 'streaming'),
    'direct-clients',
    /receiver barman from 10.0.0.9/,
    undefined,
    'notice',
  ],
  [
    'a base backup from the target',
    sender('pg02', 'backup'),
    'base-backup',
    /^pg02: .*barman/,
    undefined,
    'notice',
  ],
  [
    'a logical slot',
    on('pg01', { slots: [capture] }),
    'logical-slots',
    /to pg02 loses .*: capture/,
    undefined,
    'forbids',
  ],
  [
    'a failover slot without a copy on the target',
    all(on('pg01', { slots: [copied] }), on('pg03', { slots: [{ ...copied, synced: true }] })),
    'slot-not-ready',
    /^pg02: this standby has no usable copy .*: capture /,
    'notice',
    'forbids',
  ],
  [
    'a failover slot without a copy on another standby',
    all(on('pg01', { slots: [copied] }), on('pg02', { slots: [{ ...copied, synced: true }] })),
    'slot-not-ready',
    /^pg03: this standby has no usable copy .*: capture /,
    'notice',
    undefined,
  ],
  [
    'a logical slot with a stale copy on the target',
    all(on('pg01', { slots: [capture] }), on('pg02', { slots: [capture] })),
    'logical-slots',
    /capture/,
    undefined,
    'forbids',
  ],
  [
    'standbys that stream but may not be promoted',
    topology((found) => ({
      ...found,
      members: found.members.map((one) => ({ ...one, syncState: 'async' })),
    })),
    'no-sync-standby',
    /no standby may be promoted|not synchronous/,
    'forbids',
    'forbids',
  ],
];

describe('the findings from the checkups of the members', () => {
  for (const [what, change, kind, text, inStatus, inSwitchover] of cases) {
    it(`${what}: ${inStatus ?? 'nothing'} in status, ${inSwitchover ?? 'nothing'} in a switchover`, async () => {
      const { status, switchover } = await judge(change);
      for (const [findings, weight] of [
        [status, inStatus],
        [switchover, inSwitchover],
      ] as const) {
        const found = findings.find((one) => one.kind === kind);
        assert.equal(found?.weight, weight);
        if (found === undefined) continue;
        assert.match(describeFinding(found), text);
        assert.notEqual(found.wayOut, '');
      }
      if (inStatus === 'notice')
        assert.deepEqual(
          status.filter(({ weight }) => weight !== 'notice'),
          [],
        );
    });
  }

  const harmless: readonly (readonly [string, Change])[] = [
    ['a healthy cluster', all()],
    ['members that all run the released build', all(...names.map(released))],
    ['a busy standby', replay('pg02', 200, 400)],
    ['a busy archive', on('pg01', { archive: { files: 2, age: 900, error: undefined } })],
    ['a large disk that is 89% full', disk('pg01', 110_000, 1_000_000)],
    ['IDs that autovacuum will freeze', aged('transaction', 4e8)],
    [
      'a long query on a standby',
      on('pg01', { slots: [slotWith('pg03', { active: true, xminAge: 200_000 })] }),
    ],
    [
      'a synchronized logical slot',
      all(on('pg01', { slots: [capture] }), on('pg02', { slots: [{ ...capture, synced: true }] })),
    ],
    [
      'a failover slot with a copy on each standby',
      all(...names.map((name) => on(name, { slots: [{ ...copied, synced: name !== 'pg01' }] }))),
    ],
    [
      'a setting that pgcm overrides for a while',
      all(
        ...names.map((name) => on(name, { settings: [{ name: 'archive_command', value: 'x' }] })),
        on('pg02', { uncompared: ['archive_command'] }),
      ),
    ],
    [
      'alarms that pgcm may not read',
      (facts) => ({ ...facts, alarms: { kind: 'failure', error: 'permission denied', why: 'other' } }),
    ],
  ];
  for (const [what, change] of harmless) {
    it(`nothing is reported for ${what}`, async () => {
      assert.deepEqual(await judge(change), { status: [], switchover: [] });
    });
  }

  it('commits wait if the synchronous standby does not answer', async () => {
    const { status } = await judge((facts) =>
      withInspection(facts, 'pg01', ({ postgres, ...found }) => ({
        ...found,
        postgres: postgres && {
          ...postgres,
          senders: postgres.senders.map((one) => ({ ...one, stale: 'it hangs' })),
        },
      })),
    );
    assert.match(status.map(describeFinding).join('\n'), /commits wait: they need pg02, but it hangs/);
  });

  it('every logical slot is named, however many there are', async () => {
    const slots = Array.from({ length: 25 }, (_, at) =>
      slotWith(`s${at}`.padEnd(63, '_'), { logical: true }),
    );
    const { switchover } = await judge(on('pg01', { slots }));
    const stored = switchover.map(({ text }) => text.slice(0, 1_000)).join(' ');
    assert.deepEqual(
      slots.filter(({ name }) => !stored.includes(name)),
      [],
    );
  });

  it('unlogged tables are named, and so are the databases in which pgcm could not look', () => {
    const value = { names: ['app.public.carts'], count: 3, skipped: ['shop'] };
    const [tables, skipped] = unloggedFindings({ kind: 'answer', value }, 'pg01').map(describeFinding);
    assert.match(tables ?? '', /unlogged tables: app.public.carts, and 2 more/);
    assert.match(skipped ?? '', /could not look .*: shop/);
    assert.deepEqual(
      unloggedFindings({ kind: 'answer', value: { names: [], count: 0, skipped: [] } }, 'pg01'),
      [],
    );
    const [old] = unloggedFindings({ kind: 'failure', why: 'unsupported', error: '' }, 'pg01');
    assert.deepEqual([old?.weight, old?.kind], ['forbids', 'loss-unknown']);
  });

  it('without a primary, the advice is to restart a silent pgcm while a standby still streams', async () => {
    const silent = topology((found) => ({
      ...found,
      provenRoutes: true,
      primary: { kind: 'none', why: 'it is silent' },
      members: found.members.map((one, at) => (at > 0 ? one : { ...one, role: 'stopped', online: false })),
    }));
    const advice = async (...more: Change[]) =>
      (await judge(all(silent, down('pg01'), ...more))).status.find(({ kind }) => kind === 'no-primary')
        ?.wayOut;
    assert.match((await advice()) ?? '', /still streams.*Before you promote.*restart pgcm-supervise/);
    assert.doesNotMatch((await advice(down('pg02'), down('pg03'))) ?? 'restart', /restart/);
  });

  it('a broken native cluster gets no advice about another cluster manager', async () => {
    const parts = [
      { part: 'native', healthy: true, message: '' },
      { part: 'postgres', healthy: false, message: 'connect ENOENT' },
    ];
    const { status, switchover } = await judge(
      all(
        topology((found) => ({
          ...found,
          provenRoutes: true,
          primary: { kind: 'none', why: 'it is lost' },
          members: found.members.map((one, at) => ({ ...one, role: 'stopped', online: at > 0 })),
        })),
        ...names.map(
          (name): Change =>
            (facts) =>
              withNode(facts, name, (node) => ({
                ...node,
                health: { kind: 'answer', value: { healthy: false, node: name, parts } },
              })),
        ),
        (facts) => withInspection(facts, 'pg03', (found) => ({ ...found, manager: undefined })),
      ),
    );
    const kinds = new Set<string>([...status, ...switchover].map(({ kind }) => kind));
    assert.deepEqual(
      ['no-primary', 'member-down', 'unhealthy', 'manager-silent'].filter((kind) => !kinds.has(kind)),
      [],
    );
    assert.doesNotMatch(
      [...status, ...switchover].map(describeFinding).join('\n'),
      /cluster manager|PGSQL|manual-setup\.md/,
    );
  });
});

describe('a primary that is read-only', () => {
  it('gets the advice that undoes the cause', async () => {
    const { facts } = await healthyFacts();
    const advice = (settings: Record<string, string>): string | undefined =>
      commitFindings({
        ...on('pg01', { readOnly: true })(facts),
        coordination: { kind: 'answer', value: { reports: [], spec: { ...EMPTY_SPEC, settings } } },
      })[0]?.wayOut;
    assert.match(advice({}) ?? '', /ALTER SYSTEM/);
    assert.match(advice({ default_transaction_read_only: 'on' }) ?? '', /pgcm config unset/);
  });
});

describe('a slot that pgcm manages', () => {
  let facts: Facts;
  before(async () => void ({ facts } = await healthyFacts()));
  const said = (name: string, change: Change, synced = false): string =>
    statusFindings(
      all(on('pg02', { slots: [slotWith(name, { oversized: true, synced })] }), change)(facts),
      () => true,
    )
      .filter(({ kind }) => kind === 'slot')
      .map(describeFinding)
      .join();

  it('is no finding while its member works', () => {
    assert.deepEqual([said('pg01', reports()), said('pg03', reports())], ['', '']);
  });

  it('is never offered for dropping', () => {
    const texts = [
      said('pg03', reports('pg03', { streams: false })),
      said('pg03', down('pg03')),
      said('feed', reports(), true),
    ];
    for (const text of texts) {
      assert.match(text, /slot for pg03 retains|copy of the failover slot feed/);
      assert.doesNotMatch(text, /drop|unused/);
    }
  });
});

it('the advice for a bad page never leads to a member that has one too', async () => {
  const advice = async (...bad: string[]): Promise<string> =>
    (await judge(all(...bad.map(badPage)))).status.map(({ wayOut }) => wayOut).join('\n');
  assert.match(await advice('pg01', 'pg02'), /failover --to pg03.*\nkeep this data/);
  assert.match(await advice(...names), /in a backup.*\nkeep this data.*\nkeep this data/);
});
