import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { unloggedFindings } from '../../src/checks/findings/losses.js';
import { slotWith } from '../fakes/checkup.js';
import { healthyFacts, withInspection, withNode } from '../fakes/facts.js';
import { commitFindings } from '../../src/checks/findings/readiness.js';
import { EMPTY_SPEC } from '../../src/domain/operations/spec.js';
import { describeFinding } from '../../src/domain/checks/finding.js';
import {
  all,
  badPage,
  cases,
  down,
  judge,
  names,
  on,
  topology,
  type Change,
} from '../fakes/checkup-cases.js';

const texts: Readonly<Record<string, RegExp>> = {
  'a bad page on the primary': /^pg01: .*2 in the database shop.*failover --to pg02.*pgcm rebuild pg01/,
  'a bad page that only a copy has met': /^pg01: .*base.5.9.*failover --to pg02/,
  'a bad page on a standby': /^pg03: .*check that pg01 can read/,
  'a broken file on the primary': /^pg01: error in \/etc\/a.conf, line 7: syntax error/,
  'a read-only target': /^pg02: .*would refuse writes/,
  'a broken file on the target': /^pg02: .*ignores reloads/,
  'an error that prevents only a start': /would not start/,
  'an error that PostgreSQL ignores': /ignores this file/,
  'a pending restart': /restarted .* shared_buffers/,
  'a lowered value that pgcm overrides': /max_connections is not in effect yet/,
  'a setting that differs': /work_mem differs: the default for pg01, pg03; 8MB for pg02/,
  'another sync-mode': /sync-mode differs: async for pg01, pg02; strict for pg03/,
  'a member on another build': /b1 for pg01, pg03; b0 for pg02/,
  'paused replay on the synchronous standby': /pg_wal_replay_resume/,
  'paused replay on another standby': /^pg03/,
  'a long replay lag of the synchronous standby': /84 MB .* 20s behind/,
  'a short replay lag of the synchronous standby': /84 MB/,
  'a small but old replay lag': /1 MB/,
  'a long replay lag of another standby': /^pg03/,
  'a failing archive': /could not/,
  'a slow archive': /3 files wait, the oldest for 20s/,
  'unarchived WAL of a former primary': /^pg03: .*9 files/,
  'a full disk on the primary': /\/wal is nearly full: 100 MB of 9.8 GB/,
  'a full disk on the target': /^pg02/,
  'a full disk on another standby': /^pg03/,
  'a large disk that is 95% full': /^pg01/,
  'a disk that is filling up': /^pg01/,
  'a slot with an old xmin': /unused replication slot gone .*VACUUM.*pg_drop_replication_slot\('gone'\)/,
  'a slot with much WAL': /retains 2 GB/,
  'a weak synchronous_commit': /off for the role app/,
  'commits that wait': /commits wait: pgcm blocks them/,
  'a read-only primary': /default_transaction_read_only/,
  'a full etcd': /out of space.*pgcm repair-etcd/,
  'an outdated report': /says stopped, but PostgreSQL runs as a standby/,
  'an unfit synchronous standby': /it is odd/,
  'another unfit standby': /it is odd/,
  'a PostgreSQL that does not start': /^pg03: .*FATAL: no/,
  'commits that the primary lacks': /pg03 has 3 commits/,
  'a stopped copy': /base.5.9/,
  'a stopped copy on a member that streams': /base.5.9/,
  'a role without the rights': /pg_file_settings/,
  'a checkup that fails with a weak role': /no login/,
  'a checkup that fails with the superuser': /timeout/,
  'old IDs': /900,000,000 .* shop. pgcm sees nothing.*vacuumdb/,
  'very old IDs, and a slot that is too young to be the cause': /pgcm sees nothing/,
  "old IDs, and a member's slot whose cause is unknown":
    /^(?!.*pg_drop).*the feedback of the standby pg03.*on pg03, terminate the oldest transaction/,
  'no transaction ID left': /refuses all writes/,
  'no multixact ID left': /refuses to lock a row/,
  'a slot of a backup tool': /barman/,
  'a slot that is left on a standby': /^pg03: .*barman/,
  'a receiver of another program': /receiver barman from 10.0.0.9/,
  'a base backup from the target': /^pg02: .*barman/,
  'a logical slot': /to pg02 loses .*: capture/,
  'a failover slot without a copy on the target': /^pg02: this standby has no usable copy .*: capture /,
  'a failover slot without a copy on another standby': /^pg03: this standby has no usable copy .*: capture /,
  'a logical slot with a stale copy on the target': /capture/,
  'standbys that stream but may not be promoted': /no standby may be promoted|not synchronous/,
};

describe('the words for the checkups of the members', () => {
  for (const [what, change, kind] of cases)
    it(what, async () => {
      const found = Object.values(await judge(change)).flatMap(
        (list) => list.find((one) => one.kind === kind) ?? [],
      );
      assert.notDeepEqual(found, []);
      for (const one of found) assert.match(describeFinding(one), texts[what] ?? assert.fail());
    });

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

it('the advice for a bad page never leads to a member that has one too', async () => {
  const advice = async (...bad: string[]): Promise<string> =>
    (await judge(all(...bad.map(badPage)))).status.map(({ wayOut }) => wayOut).join('\n');
  assert.match(await advice('pg01', 'pg02'), /failover --to pg03.*\nkeep this data/);
  assert.match(await advice(...names), /in a backup.*\nkeep this data.*\nkeep this data/);
});
