import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { siteFileProblems } from '../../src/checks/certificate-ends.js';
import type { ClusterSituation } from '../../src/checks/cluster-verdict.js';
import type { MemberStatus } from '../../src/checks/members.js';
import type { Finding } from '../../src/domain/checks/finding.js';
import { judge, type ClusterVerdict } from '../../src/domain/checks/verdict.js';
import type { PauseRequest } from '../../src/domain/cluster/switchover.js';
import { statusFinding } from '../../src/domain/problems/judge/findings.js';
import { findingMetrics, healthSamples } from '../../src/member/metrics/finding-metrics.js';
import { proxyOf } from '../fakes/proxies.js';
import {
  finding,
  memberAt,
  notice,
  ofProxy,
  pg01,
  pg02,
  pg03,
  verdictOn,
} from '../support/made-up-findings.js';

const answersOf = ({ writes, data, failover }: ClusterVerdict): string =>
  `${writes.code} ${data.code} ${failover.code}`;
const kindsOf = ({ causes }: ClusterVerdict): string[][] =>
  causes.map((cause) => [cause, ...cause.consequences].map(({ first }) => first.kind));
const offline: MemberStatus = { ...pg01, role: 'unknown', online: false, timeline: undefined };
const readersWait = { ...ofProxy('clients-wait', 'app1'), values: { endpoint: 'read-only' } };

describe('the verdict', () => {
  it('answers whether clients can write, whether data is at risk, and whether a failover would work', () => {
    // prettier-ignore
    const cases: readonly (readonly [Finding, string, Partial<ClusterSituation>?])[] = [
      [finding('maintenance', ''), 'writes-work data-safe failover-blocked'],
      [finding('backup', ''), 'writes-work data-at-risk failover-works'],
      [finding('read-only', 'pg01'), 'writes-fail data-safe failover-in-doubt'],
      [finding('read-only', 'pg02'), 'writes-work data-safe failover-in-doubt'],
      [ofProxy('clients-held', 'app1'), 'writes-may-fail data-safe failover-in-doubt'],
      [ofProxy('clients-wait', 'app1'), 'writes-may-fail data-safe failover-in-doubt'],
      [readersWait, 'writes-work data-safe failover-works'],
      [ofProxy('vanished-proxy', 'app1'), 'writes-work data-safe failover-in-doubt'],
      [finding('member-down', 'pg03'), 'writes-work data-safe failover-works'],
      [finding('member-down', 'pg02'), 'writes-work data-safe failover-in-doubt'],
      [finding('member-down', 'pg03'), 'writes-work data-safe failover-blocked', { losesMajority: true }],
      [finding('no-sync-standby', ''), 'writes-work data-on-primary-only failover-blocked', { members: [pg01, pg03] }],
      [finding('member-down', 'pg02'), 'writes-work data-on-primary-only failover-in-doubt', { members: [pg01, { ...pg02, streaming: false }] }],
      [finding('no-primary', ''), 'writes-fail answer-unknown failover-overdue', { members: [pg03] }],
      [statusFinding('check-outdated', []), 'answer-unknown answer-unknown failover-unknown'],
    ];
    for (const [found, expected, more] of cases)
      assert.equal(answersOf(verdictOn([found], more)), expected, found.kind);
  });

  it('names the worst cause first, and counts the others', () => {
    const verdict = verdictOn([
      notice('slot', 'pg01'),
      finding('no-answer', 'pg02'),
      readersWait,
      finding('etcd-member-down', 'pg03'),
      finding('member-down', 'pg03'),
      finding('read-only', 'pg01'),
    ]);
    const { level, headline, cause } = verdict;
    assert.deepEqual(
      [level, headline.code, headline.hosts, headline.values['more'], cause?.values['kind']],
      ['problem', 'verdict-problem', ['pg01'], 2, 'read-only'],
    );
    assert.deepEqual(kindsOf(verdict), [
      ['read-only'],
      ['clients-wait'],
      ['member-down', 'etcd-member-down'],
      ['no-answer'],
      ['slot'],
    ]);
    assert.deepEqual([...verdict.members.values()], ['problem', 'unknown', 'problem']);
  });

  it('is not sure, and blames no member, while a standby streams from a primary whose pgcm is silent', () => {
    const found = [statusFinding('primary-unseen', []), finding('member-down', 'pg01')];
    const withMore = (...more: Finding[]): ClusterVerdict =>
      verdictOn([...found, ...more], { members: [offline, pg02] });
    const { level, members } = withMore();
    assert.deepEqual(
      [level, members.get('pg01'), answersOf(withMore())],
      ['unknown', 'unknown', 'writes-may-go-on answer-unknown failover-unknown'],
    );
    assert.equal(withMore(ofProxy('clients-held', 'app1')).level, 'problem');
    assert.equal(withMore(finding('nobody-entitled', '')).writes.code, 'writes-fail');
  });

  it('claims no more about the primary than is known', () => {
    const about = (...members: MemberStatus[]): unknown =>
      (verdictOn([finding('no-answer', 'pg09')], { members }).headline.values['primary'] as Finding).code;
    assert.equal(about(pg01), 'primary-confirmed');
    assert.equal(about({ ...pg01, online: undefined }), 'primary-last-known');
    for (const online of [true, false, undefined])
      assert.equal(about({ ...pg01, online, timeline: undefined }), 'primary-none-seen');
    assert.equal(about(pg01, { ...pg01, ...memberAt(2) }), 'primary-disputed');
    assert.equal(about({ ...pg01, role: 'unknown', online: undefined }, pg02), 'primary-unconfirmed');
  });

  it('does not doubt a failover for bad certificate files, unless the certificate in use is a problem too', () => {
    const host = { name: 'pg02', certificates: [], old: [], stage: '', problem: '', keys: [] };
    const files = siteFileProblems([{ ...host, clientTlsProblem: 'cut off' }]);
    assert.deepEqual([verdictOn(files).level, verdictOn(files).failover.code], ['problem', 'failover-works']);
    assert.equal(verdictOn([...files, finding('certificate', '')]).failover.code, 'failover-in-doubt');
  });

  it('groups findings by their code, but not two on one host', () => {
    const sizes = (...all: Finding[]): number[] => verdictOn(all).causes.map((cause) => cause.all.length);
    const withoutWal = (name: string, timeline: number): Finding =>
      statusFinding('member-without-wal', name, { timeline, isNative: true });
    assert.deepEqual(sizes(withoutWal('pg02', 1), withoutWal('pg03', 2)), [2]);
    assert.deepEqual(sizes(withoutWal('pg02', 1), withoutWal('pg02', 2), withoutWal('pg02', 3)), [1, 1, 1]);
    assert.deepEqual(
      sizes(withoutWal('pg02', 1), statusFinding('member-offline-in-manager', 'pg03')),
      [1, 1],
    );
    assert.deepEqual(sizes(finding('unfit', 'pg02', 'a'), finding('unfit', 'pg03', 'b')), [1, 1]);
  });

  it('has one cause in the first seconds after the loss of a host, whose last reports do not count', () => {
    const found = [ofProxy('stale-proxy', 'pg03'), finding('etcd-member-down', 'pg03')];
    const lost = verdictOn([...found, finding('no-answer', 'pg03')]);
    assert.deepEqual(kindsOf(lost), [['etcd-member-down', 'stale-proxy', 'no-answer']]);
    assert.deepEqual([verdictOn(found).writes.code, lost.writes.code], ['writes-may-fail', 'writes-work']);
  });

  it('points to the job that has stopped a standby, and doubts a failover only if that needs the standby', () => {
    const during = (name: string, isPlanned: boolean): unknown[] => {
      const job = { ...finding('operation', ''), isRunning: true };
      const { level, failover, causes, members } = verdictOn(
        [],
        judge([job, finding('member-down', name)], () => isPlanned),
      );
      return [level, members.get(name), failover.code, causes[0]?.first.circumstance?.code];
    };
    assert.deepEqual(during('pg03', true), ['busy', 'busy', 'failover-works', 'under-job']);
    assert.deepEqual(during('pg02', true), ['busy', 'busy', 'failover-in-doubt', 'under-job']);
    assert.deepEqual(during('pg03', false), ['problem', 'problem', 'failover-works', undefined]);
  });

  it('is busy while a switchover moves the primary, but hides nothing that the move does not explain', () => {
    const lock = { key: '', revision: 1n, holder: { id: 'run', host: '', pid: 1, since: '' } };
    const request = { id: 'run', phase: 'pause' } as PauseRequest;
    const during = (more: Partial<ClusterSituation>, ...found: Finding[]): string =>
      verdictOn([finding('no-primary', ''), ...found], { lock, request, ...more }).level;
    assert.equal(during({}), 'busy');
    assert.equal(during({}, finding('disk-fault', 'pg02')), 'problem');
    for (const more of [
      { lock: 'free' },
      { request: 'none' },
      { members: [offline] },
      { proxies: [proxyOf('app1', { hold: { kind: 'over', why: '' } })] },
    ] as const)
      assert.equal(during(more), 'problem');
  });

  it('is what the metric of health shows', () => {
    const isWell = (...found: Finding[]): unknown =>
      findingMetrics(() => healthSamples([], verdictOn(found)))[1]?.read()[0]?.value;
    assert.deepEqual([isWell(notice('slot', 'pg01')), isWell(finding('no-answer', 'pg02'))], [1, 0]);
  });
});
