import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { siteFileProblems } from '../../src/checks/certificate-ends.js';
import type { MemberStatus } from '../../src/checks/members.js';
import type { ClusterStatus } from '../../src/checks/status.js';
import { eventsOf } from '../../src/cli/status/events.js';
import { statusLines } from '../../src/cli/status/layout.js';
import { plainText } from '../../src/cli/terminal/lines.js';
import { parseAddress } from '../../src/domain/address.js';
import type { JournalEntry } from '../../src/domain/operations/operation.js';
import { reportOf } from '../fakes/history.js';
import { proxyOf } from '../fakes/proxies.js';
import { judge } from '../../src/domain/checks/verdict.js';
import { finding, notice, type Finding } from '../../src/domain/checks/finding.js';
import type { SwitchoverReport } from '../../src/domain/cluster/switchover.js';

const standby = { role: 'standby', online: true, streaming: true, lag: 0, timeline: 4 } as const;
const at = (number: number): Pick<MemberStatus, 'name' | 'address' | 'api'> => ({
  ...{ name: `pg0${number}`, address: `10.77.0.1${number}`, api: `10.77.0.1${number}:8080` },
});
const pg01: MemberStatus = {
  ...{ ...at(1), ...standby },
  ...{ role: 'primary', syncState: 'unknown', streaming: undefined, lag: undefined },
};
const pg02: MemberStatus = { ...at(2), ...standby, syncState: 'sync' };
const pg03: MemberStatus = { ...at(3), ...standby, syncState: 'async' };

const healthy: ClusterStatus = {
  backups: undefined,
  ...{
    takenAt: '2026-01-01T03:10:00Z',
    wrong: [],
    unknown: [],
    findings: [],
    notes: [],
    limits: [],
  },
  route: { address: parseAddress('10.77.0.11'), revision: 1n, since: '2026-01-01T00:00:00Z' },
  members: [pg01, pg02, pg03],
  proxies: ['pg01', 'pg02', 'pg03', 'app1'].map((id) => proxyOf(id)),
  ...{ vanished: [], lock: 'free', request: 'none', moves: [], entitled: ['pg01', 'pg02'], obstacles: [] },
  doing: [pg01, pg02, pg03].map(({ name, role }) => ({
    member: name,
    text: `this member is ${role === 'primary' ? 'the' : 'a'} ${role}`,
  })),
  certificates: [{ host: 'pg01', expires: '2027-01-01T00:00:00Z' }],
  allCertificates: [{ host: 'pg01', kind: 'host', expires: '2027-01-01T00:00:00Z' }],
  history: [reportOf('a')],
};

function shown(change: Partial<ClusterStatus> = {}, verbose = false, entries: JournalEntry[] = []): string {
  const status = { ...healthy, ...change };
  return plainText(statusLines(status, { verbose, events: eventsOf(status.history, entries) }));
}

describe('the text of pgcm status', () => {
  it('for a healthy cluster is the verdict, the members and three facts', () => {
    assert.equal(
      shown(),
      `All is well. pg01 is the primary, and a failover would work.

MEMBER  ADDRESS     ROLE     SYNC   WAL        LAG
pg01    10.77.0.11  primary  -      -          -
pg02    10.77.0.12  standby  sync   streaming  0 B
pg03    10.77.0.13  standby  async  streaming  0 B

Failover  pg02 may be promoted
Clients   4 proxies lead to pg01, and no client waits
Latest    3h9m ago: switchover pg01 -> pg02: done, paused for 2.7 s
`,
    );
  });

  it('fits into twelve lines of 80 columns, also with five members, 1,000 proxies and a long event', () => {
    const failover: JournalEntry = {
      ...{ id: 'x', at: '2026-01-01T03:00:00Z', kind: 'failover', by: '', elapsed: 1, outcome: undefined },
      text: `pg01 has replaced pg02${', which was lost'.repeat(20)}`,
    };
    const members = [pg01, pg02, pg03, { ...pg03, ...at(4) }, { ...pg03, ...at(5) }];
    const proxies = Array.from({ length: 1_000 }, (_, number) => proxyOf(`app${number}`));
    const lines = shown({ members, proxies }, false, [failover]).trimEnd().split('\n');
    assert.ok(lines.length <= 12 && lines.every(({ length }) => length <= 80), lines.join('\n'));
    assert.match(lines.at(-1) ?? '', /^Latest {4}10m0s ago: pg01 has replaced pg02.*\.\.\.$/);
  });

  it('shows the running jobs in one place', () => {
    const { findings } = judge([
      notice('turn', '', 'pg02 reboots'),
      notice('backup', '', 'there are no backups'),
      notice('ca-change', '', 'the CA is being replaced'),
    ]);
    assert.match(shown({ findings }), /^Running .*reboots\nRunning .*replaced\nNote .*backups$/m);
  });

  it('names each cause once for pgcm explain, and with --verbose also its consequences', () => {
    const found = judge([
      notice('backup', '', 'there are no backups'),
      finding('member-down', 'pg02', 'is offline'),
      finding('member-down', 'pg03', 'is stopped'),
      finding('no-answer', 'pg02', 'no connection'),
    ]);
    assert.match(shown(found), /^Help {6}pgcm explain member-down backup$/m);
    assert.match(shown(found, true), /^Help {6}pgcm explain member-down no-answer backup$/m);
  });

  it('with --verbose has the rest', () => {
    const text = shown({}, true);
    for (const part of [
      /^pg02 .* 4 +10\.77\.0\.12:8080$/m,
      /^Route +10\.77\.0\.11 \(pg01\), for 3h10m$/m,
      /^Certs +valid until 2027-01-01 \(pg01\)$/m,
      /^ {2}pg03 {2}this member is a standby$/m,
      /^app1 +app1 +10\.77\.0\.11 \(current\) +running/m,
      /^ {2}01-01 00:00:00 {2}switchover pg01 -> pg02: done/m,
    ])
      assert.match(text, part);
  });

  it('for a lost primary says who waits, who may be promoted, and what to do', () => {
    const text = shown({
      members: [
        { ...pg01, online: false, role: 'unknown', timeline: undefined },
        { ...pg02, role: 'stopped' },
        pg03,
      ],
      proxies: [proxyOf('app1', { hold: { kind: 'held', why: '' }, clientsWaiting: 12 }), proxyOf('app2')],
      ...judge([finding('member-down', 'pg01', 'is offline', 'run: this')]),
    });
    assert.match(text, /^Not well: 1 problem\. pgcm sees no primary, and 12 clients wait\.\n/);
    assert.match(text, /^Failover {2}not known; pg01 \(offline\) or pg02 \(stopped\) may be promoted$/m);
    assert.match(text, /^Clients {3}1 of 2 proxies leads to pg01, and 12 clients wait$/m);
    assert.match(text, /\nWrong\n {2}pg01: is offline\n {4}Next: run: this\n/);
    assert.doesNotMatch(text, /this member is a standby/);
    assert.match(text, /^app1 .*held: no primary +12 /m);
    assert.doesNotMatch(text, /^app2 /m);
  });

  it('claims no more about the primary than is known', () => {
    const first = (change: Partial<ClusterStatus>): string | undefined => shown(change).split('\n')[0];
    const unknown = ['no answer'];
    assert.equal(
      first({ unknown, members: [{ ...pg01, online: undefined }] }),
      'Not sure: some checks got no answer. The last known primary is pg01.',
    );
    for (const online of [true, false, undefined]) {
      assert.match(
        first({ unknown, members: [{ ...pg01, online, timeline: undefined }] }) ?? '',
        /answer\. pgcm sees no primary: pg01 had that role, but does not answer\.$/,
      );
    }
    assert.match(
      first({ unknown, members: [pg01, { ...pg01, ...at(2) }] }) ?? '',
      /pg01 and pg02 claim to be/,
    );
    const withoutEtcd = [pg01, pg02].map((one) => ({ ...one, role: 'unknown', online: undefined }) as const);
    assert.match(
      first({ unknown, members: withoutEtcd }) ?? '',
      /\. PostgreSQL runs as a primary on pg01\.$/,
    );
    const lock = { key: '/master/1', revision: 1n, holder: undefined } as ClusterStatus['lock'];
    assert.equal(first({ lock }), 'All is well. pg01 is the primary, and a switchover is running.');
  });

  it('stays short if 1,000 proxies have the same problem, and hides no other problem', () => {
    const ids = Array.from({ length: 1_000 }, (_, number) => `app${number}`);
    const change = {
      proxies: ids.map((id) => proxyOf(id, { hold: { kind: 'held', why: '' } })),
      ...judge([
        ...ids.map((id) => finding('clients-held', `proxy ${id}`, 'holds', 'start a primary')),
        finding('stale-proxy', 'proxy app999', 'has no template', ''),
      ]),
    };
    const text = shown(change);
    assert.ok(text.split('\n').length < 35, text);
    assert.match(
      text,
      /proxy app4 and 995 more: holds\n {4}Next: start a primary\n {2}proxy app999: has no template\n/,
    );
    assert.match(text, /^and 995 more: pgcm status --verbose$/m);
    assert.equal(shown(change, true).match(/: holds$/gm)?.length, 1_000);
  });

  it('answers first whether clients can write, whether data is at risk, and whether a failover would work', () => {
    const cases: readonly (readonly [Finding, RegExp, Partial<ClusterStatus>?])[] = [
      [finding('maintenance', '', ''), /can write\n.*synchronous standby\n.*would not work \(maintenance\)/],
      [finding('backup', '', ''), /can write\n.*at risk \(backup\)\n.*should work/],
      [finding('read-only', 'pg01', ''), /cannot write/],
      [finding('read-only', 'pg02', ''), /can write\n.*\n.*may not work/],
      [finding('clients-held', 'proxy app1', ''), /may be unable to write/],
      [finding('vanished-proxy', 'proxy app1', ''), /may not work/],
      [finding('member-down', 'pg03', ''), /should work/],
      [finding('member-down', 'pg02', ''), /may not work/],
      [finding('member-down', 'pg03', ''), /would not work \(etcd/, { losesMajority: true }],
      [finding('no-sync-standby', '', ''), /at risk: .*only on pg01/, { members: [pg01, pg03] }],
      [finding('no-primary', '', ''), /cannot write.*\n.*not known\n.*has not happened/, { members: [pg03] }],
    ];
    for (const [found, expected, more] of cases)
      assert.match(
        shown({ ...judge([found]), ...more })
          .split('\n')
          .slice(1, 4)
          .join('\n'),
        expected,
      );
  });

  it('does not say that clients cannot write while a standby streams from a primary whose pgcm is silent', () => {
    const offline: MemberStatus = { ...pg01, role: 'unknown', online: false, timeline: undefined };
    const findings = [finding('no-primary', '', ''), finding('member-down', 'pg01', '')];
    const writes = (other: MemberStatus, ...more: Finding[]) =>
      shown({ ...judge([...findings, ...more]), members: [offline, other] }).split('\n')[1] ?? '';
    assert.match(writes(pg02), /not known: .*a standby still streams/);
    assert.match(writes({ ...pg02, streaming: false }), /clients cannot write/);
    assert.match(writes(pg02, finding('nobody-entitled', '', '')), /clients cannot write/);
  });

  it('does not doubt a failover for bad certificate files, unless the certificate in use is a problem too', () => {
    const host = { name: 'pg02', certificates: [], old: [], stage: '', problem: '', keys: [] };
    const files = siteFileProblems([{ ...host, clientTlsProblem: 'cut off' }]);
    assert.match(shown(judge(files)), /should work.*cut off/s);
    assert.match(shown(judge([...files, finding('certificate', '', 'expired')])), /may not work/);
  });

  it('has one message for one wrong password, but two for two errors on one host', () => {
    const refused = [pg01, pg02, pg03].map(({ name, address }, _, all) => {
      const others = all.flatMap((one) => (one.name === name ? [] : one.name)).join(', ');
      return (name === 'pg03' ? notice : finding)(
        'replication-shut-out',
        name,
        `${others} cannot reach "${address}": wrong password`,
      );
    });
    assert.deepEqual(shown(judge(refused)).match(/password.*/g), ['password. Likewise: pg02, pg03']);
    assert.equal(shown(judge(refused), true).match(/password/g)?.length, 3);
    const errors = [1, 2].map((line) => finding('config-error', 'pg01', `line ${line}`));
    assert.match(shown(judge(errors)), /pg01: line 1\n {2}pg01: line 2\n/);
  });

  it('puts the consequences of a lost host under it, but not the trouble of another host', () => {
    const found = [
      finding('etcd-member-down', 'pg03', 'is silent'.repeat(30), 'repair etcd'),
      finding('member-down', 'pg03', 'is offline', 'start it'),
      finding('vanished-proxy', 'proxy pg03.example.com', 'is gone', 'start the proxy'),
      finding('no-answer', 'pg03', 'no connection'),
      finding('vanished-proxy', 'proxy app1', 'is gone', 'start the proxy'),
    ];
    assert.match(
      shown(judge(found)),
      /\nWrong\n {2}pg03: is offline\n {4}Next: start it\n( {4}Also: .{1,90}\n){3} {2}proxy app1: is gone\n/,
    );
  });

  it('counts the problems as it lists them', () => {
    const found = judge([finding('member-down', 'pg03', ''), finding('etcd-member-down', 'pg03', '')]);
    assert.match(shown(found), /^Not well: 1 problem\./);
    assert.match(shown(found, true), /^Not well: 2 problems\./);
  });

  it('has room for the reason of a failover while something is wrong', () => {
    const failover: JournalEntry = {
      ...{ id: 'x', at: '2026-01-01T03:00:00Z', kind: 'failover', by: '', elapsed: 1, outcome: undefined },
      text: 'pg01 has replaced pg03: its host did not answer within silence-timeout',
    };
    assert.match(shown(judge([finding('member-down', 'pg03', '')]), false, [failover]), /silence-timeout$/m);
  });

  it('names init and join on a host that is not set up, unless the defaults lead to a cluster', () => {
    const nothing = {
      ...healthy,
      ...judge([finding('no-route', '', 'no key')]),
      route: undefined,
      members: [],
      proxies: [],
    };
    const text = (status: ClusterStatus, verbose = false): string =>
      plainText(statusLines(status, { verbose, isUnconfigured: true }));
    assert.match(text(nothing), /^Not well: .*no cluster.*pgcm init.*pgcm join/s);
    for (const other of [shown(nothing), text(nothing, true), text({ ...nothing, members: [pg01] })])
      assert.match(other, /no key/);
  });

  it('shows one cause in the first seconds after the loss of a host, too', () => {
    const found = [
      finding('stale-proxy', 'proxy pg01', 'has an old route', 'see its log'),
      finding('etcd-member-down', 'pg01', 'is silent', 'start that host'),
      finding('no-answer', 'pg01', 'no connection'),
    ];
    assert.match(
      shown(judge(found)),
      /\nWrong\n {2}pg01: is silent\n.*start that host\n( {4}Also: .*\n){2}\n/,
    );
  });

  it('does not take the last reports of a lost host for the present', () => {
    const found = [finding('stale-proxy', 'proxy pg03', ''), finding('etcd-member-down', 'pg03', '')];
    const last = {
      proxies: [proxyOf('pg03', { route: undefined })],
      doing: [{ member: 'pg03', text: 'works' }],
      losesMajority: true,
    };
    assert.match(shown({ ...last, ...judge(found) }), /may be unable.*What pgcm does.*PROXY/s);
    const text = shown({ ...last, ...judge([...found, finding('no-answer', 'pg03', '')]) });
    assert.doesNotMatch(text, /may be unable|What pgcm does|PROXY/);
    assert.match(text, /majority\); once that is fixed, it would go to pg02$/m);
  });

  it('points to the job that has stopped a standby, and doubts a failover only if that needs the standby', () => {
    const during = (name: string, isPlanned = true): string =>
      shown(
        judge(
          [
            { ...finding('operation', '', '"rebuild" is running'), isRunning: true },
            finding('not-known', name, '', 'see the log'),
          ],
          () => isPlanned,
        ),
      );
    assert.match(during('pg03'), /should work.*Next: wait for the running job/s);
    assert.match(during('pg02'), /may not work/);
    assert.match(during('pg03', false), /may not work.*Next: see the log/s);
  });

  it('lets no name or message forge a line', () => {
    const evil = 'x\nAll is well.\x1b[2J';
    const text = shown({
      ...{ members: [{ ...pg01, name: evil }], entitled: [evil, `${evil}2`] },
      ...{ doing: [{ member: evil, text: evil }], proxies: [proxyOf(evil, { route: undefined })] },
      ...judge([finding('ban', evil, evil, evil), notice('slot', '', evil)]),
      history: [reportOf('a', { outcome: evil })],
    });
    assert.doesNotMatch(text, /^All is well/m);
    assert.ok(!text.includes('\x1b'));
  });
});

it('a switchover that has waited for a restart is later than the switchover of that restart', () => {
  const report = (startedAt: string, ms: number, pause: number) =>
    ({ startedAt, pause, outcome: 'done', steps: [{ name: 'check', ms }] }) as unknown as SwitchoverReport;
  const events = eventsOf(
    [report('2026-01-01T00:00:00Z', 40_000, 900), report('2026-01-01T00:00:20Z', 1_000, 0)],
    [],
  );
  assert.match(events?.[0]?.text ?? '', /paused for/);
});
