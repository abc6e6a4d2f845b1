import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { clusterVerdict } from '../../src/checks/cluster-verdict.js';
import { statusFindings } from '../../src/checks/findings/all.js';
import type { Facts } from '../../src/checks/observe.js';
import type { ClusterStatus } from '../../src/checks/status.js';
import { eventsOf } from '../../src/cli/status/events.js';
import { statusLines } from '../../src/cli/status/layout.js';
import { plainText } from '../../src/cli/terminal/lines.js';
import { parseAddress } from '../../src/domain/address.js';
import type { JournalEntry } from '../../src/domain/operations/operation.js';
import { reportOf } from '../fakes/history.js';
import { proxyOf } from '../fakes/proxies.js';
import { judge } from '../../src/domain/checks/verdict.js';
import { circumstance, statusFinding } from '../../src/domain/problems/judge/findings.js';
import { ofHosts } from '../../src/domain/problems/findings/hosts.js';
import { ofVersions } from '../../src/domain/problems/findings/versions.js';
import { proxyFinding } from '../../src/domain/problems/switchover/proxies.js';
import { foreign, type Problem } from '../../src/domain/problems/problem.js';
import { checkupWith, slotWith } from '../fakes/checkup.js';
import { healthyFacts, withInspection } from '../fakes/facts.js';
import {
  finding,
  memberAt as at,
  notice,
  ofProxy,
  pg01,
  pg02,
  pg03,
  verdictOn,
} from '../support/made-up-findings.js';
import type { SwitchoverReport } from '../../src/domain/cluster/switchover.js';

const healthy: Omit<ClusterStatus, 'verdict'> = {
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
    isIdle: true,
    text: `this member is ${role === 'primary' ? 'the' : 'a'} ${role}`,
  })),
  certificates: [{ host: 'pg01', expires: '2027-01-01T00:00:00Z' }],
  allCertificates: [{ host: 'pg01', kind: 'host', expires: '2027-01-01T00:00:00Z' }],
  history: [reportOf('a')],
};

function judged(change: Partial<ClusterStatus>): ClusterStatus {
  const status = { ...healthy, ...change };
  return { ...status, verdict: clusterVerdict(status) };
}

function shown(change: Partial<ClusterStatus> = {}, verbose = false, entries: JournalEntry[] = []): string {
  const status = judged(change);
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

  it('fits into twelve lines, also with five members and 1,000 proxies, and shows all of a long event', () => {
    const failover: JournalEntry = {
      ...{ id: 'x', at: '2026-01-01T03:00:00Z', kind: 'failover', by: '', elapsed: 1, outcome: undefined },
      text: `pg01 has replaced pg02${', which was lost'.repeat(20)}`,
    };
    const members = [pg01, pg02, pg03, { ...pg03, ...at(4) }, { ...pg03, ...at(5) }];
    const proxies = Array.from({ length: 1_000 }, (_, number) => proxyOf(`app${number}`));
    const lines = shown({ members, proxies }, false, [failover]).trimEnd().split('\n');
    assert.ok(lines.length <= 12 && lines.slice(0, -1).every(({ length }) => length <= 80), lines.join('\n'));
    assert.match(lines.at(-1) ?? '', /^Latest {4}10m0s ago: pg01 has replaced pg02(, which was lost){20}$/);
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
    assert.match(text, /^Not well: pg01: is offline\. pgcm sees no primary, and 12 clients wait\.\n/);
    assert.match(text, /^Failover {2}not known; pg01 \(offline\) or pg02 \(stopped\) may be promoted$/m);
    assert.match(text, /^Clients {3}1 of 2 proxies leads to pg01, and 12 clients wait$/m);
    assert.match(text, /\nWrong\n {2}pg01: is offline\n {4}Next: run: this\n/);
    assert.doesNotMatch(text, /this member is a standby/);
    assert.match(text, /^app1 .*held: no primary +12 /m);
    assert.doesNotMatch(text, /^app2 /m);
  });

  it('does not deny that clients wait while a proxy makes them wait, but has counted none yet', () => {
    const held = shown({ proxies: [proxyOf('app1', { hold: { kind: 'held', why: '' } }), proxyOf('app2')] });
    assert.match(held, /^Clients {3}1 of 2 proxies leads to pg01, and new statements must wait$/m);
    const over = shown({ proxies: [proxyOf('app1', { hold: { kind: 'over', why: '' } })] });
    assert.match(over, /no client waits$/m);
  });

  it('begins with the worst cause, and says what is known about the primary', () => {
    const silent = statusFinding('inspection-unanswered', 'pg02', {
      endpoint: '',
      error: foreign('no connection'),
    });
    const lock = { key: '/master/1', revision: 1n, holder: undefined };
    const transaction = {
      pid: 7,
      user: 'app',
      database: 'shop',
      application: '',
      address: '',
      age: 2_000,
      state: '',
    };
    const awaited = statusFinding('switchover-awaits-transaction', 'pg01', transaction);
    const readers = { ...ofProxy('clients-wait', 'app1'), values: { endpoint: 'read-only' } };
    const unsure = 'Not sure: pgcm supervise does not answer on pg02.';
    // prettier-ignore
    for (const [{ headline }, text] of [
      [verdictOn([silent]), `${unsure} pg01 is the primary.`],
      [verdictOn([silent], { members: [{ ...pg01, online: undefined }] }), `${unsure} The last known primary is pg01.`],
      [verdictOn([silent], { members: [{ ...pg01, timeline: undefined }] }), `${unsure} pgcm sees no primary: pg01 had that role, but does not answer.`],
      [verdictOn([silent], { members: [pg01, { ...pg01, ...at(2) }] }), `${unsure} pg01 and pg02 claim to be the primary.`],
      [verdictOn([silent], { members: [{ ...pg01, role: 'unknown' }] }), `${unsure} PostgreSQL runs as a primary on pg01.`],
      [verdictOn([], { lock }), 'All is well. pg01 is the primary, and a switchover is running.'],
      [verdictOn([awaited], { lock }), 'All is well. pg01 is the primary, and a switchover waits for pid 7 (user app).'],
      [verdictOn([readers, finding('backup', '')]), 'Not well: readers wait for a connection at proxy app1 (and 1 other finding). pg01 is the primary.'],
      [verdictOn([], { ...judge([finding('member-down', 'pg03')], () => true), repaired: ['pg03'] }), 'Busy: pgcm is bringing back pg03. pg01 is the primary.'],
    ] as const)
      assert.equal(headline.text, text);
    assert.match(shown(judge([readers])), /^Writes {4}clients can write, but readers wait$/m);
  });

  it('has the lines Writes, Data and Failover', () => {
    assert.deepEqual(
      shown(judge([finding('maintenance', ''), finding('backup', '')]))
        .split('\n')
        .slice(1, 4),
      [
        'Writes    clients can write',
        'Data      at risk (backup)',
        'Failover  would not work (maintenance); once that is fixed, it would go to pg02',
      ],
    );
  });

  it('stays short if 1,000 proxies have the same problem, and hides no other problem', () => {
    const ids = Array.from({ length: 1_000 }, (_, number) => `app${number}`);
    const change = {
      proxies: ids.map((id) => proxyOf(id, { hold: { kind: 'held', why: '' } })),
      ...judge([
        ...ids.map((id) => ofProxy('clients-held', id, 'holds', 'start a primary')),
        ofProxy('stale-proxy', 'app999', 'has no template', ''),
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

  it('has one message for one wrong password, but two for two errors on one host', () => {
    const refused = [pg01, pg02, pg03].map(({ name, address }, _, all) => {
      const others = all.flatMap((one) => (one.name === name ? [] : one.name)).join(', ');
      const text = `${others} cannot reach "${address}": wrong password`;
      return { ...(name === 'pg03' ? notice : finding)('replication-shut-out', name, text), code: 'refused' };
    });
    assert.deepEqual(shown(judge(refused)).match(/(?<=^  .*)password.*/gm), [
      'password. Likewise: pg02, pg03',
    ]);
    assert.equal(shown(judge(refused), true).match(/password$/gm)?.length, 3);
    const errors = [1, 2].map((line) => finding('config-error', 'pg01', `line ${line}`));
    assert.match(shown(judge(errors)), /pg01: line 1\n {2}pg01: line 2\n/);
  });

  it('puts the consequences of a lost host under it in full, but not the trouble of another host', () => {
    const found = [
      finding('etcd-member-down', 'pg03', 'is silent'.repeat(30), 'repair etcd'),
      finding('member-down', 'pg03', 'is offline', 'start it'),
      { ...ofProxy('vanished-proxy', 'pg03.example.com', 'is gone', 'start the proxy'), machines: ['pg03'] },
      finding('no-answer', 'pg03', 'no connection'),
      ofProxy('vanished-proxy', 'app1', 'is gone', 'start the proxy'),
    ];
    assert.match(
      shown(judge(found)),
      /\nWrong\n {2}pg03: is offline\n {4}Next: start it\n {4}Also: pg03: (is silent){30}\n( {4}Also: .*\n){2} {2}proxy app1: is gone\n/,
    );
  });

  describe('for a host that seems down', () => {
    const since = '2026-01-01T00:00:00Z';
    const voter = { addresses: ['10.77.0.13'], fatalHost: 'pg01', hasMajority: true };
    const silence = { endpoint: '10.77.0.13:8080', error: foreign('no connection') };
    const oldEtcd = { program: 'etcd', version: '3.5.30', fixed: '3.5.37', platform: 'debian' } as const;
    const offline = [
      statusFinding('member-unreported', 'pg03', { isSpare: true }),
      proxyFinding('node-proxy-vanished', 'pg03', { host: 'pg03', since }),
      statusFinding('inspection-unanswered', 'pg03', silence),
      ...['pg01', 'pg02'].map((host) => ofVersions('version-has-rare-bug', host, oldEtcd)),
    ];
    const lost = [...offline, ofHosts('voter-host-down', 'pg03', voter)];

    it('fits one screen, with one line for the silent services', () => {
      const text = shown(judge(lost));
      const rows = text.split('\n').reduce((sum, { length }) => sum + (Math.ceil(length / 100) || 1), 0);
      assert.ok(rows <= 24, text);
      assert.deepEqual(text.match(/(?<=Also: ).*/g), [
        'pg03 seems down: neither its etcd nor its pgcm answers',
      ]);
      assert.match(text, /^Note .* etcd 3\.5\.30 lets .* any key$/m);
    });

    it('still has its other consequences, and with --verbose everything', () => {
      const other = finding('no-answer', 'pg03', 'another cause');
      assert.match(shown(judge([...lost, other])), /Also: pg03: another cause\n/);
      for (const part of [/no majority/, /is not registered now/, /no connection/, /install etcd 3\.5\.37/])
        assert.match(shown(judge(lost), true), part);
    });

    it('is not shortened while the etcd of that host answers', () => {
      for (const part of [/Also: .*is not registered now/, /Also: .*no connection/, /install etcd 3\.5\.37/])
        assert.match(shown(judge(offline)), part);
    });
  });

  it('names init and join on a host that is not set up, unless the defaults lead to a cluster', () => {
    const nothing = judged({
      ...judge([finding('no-route', '', 'no key')]),
      route: undefined,
      members: [],
      proxies: [],
    });
    const text = (status: ClusterStatus, verbose = false): string =>
      plainText(statusLines(status, { verbose, isUnconfigured: true }));
    assert.match(text(nothing), /^Not well: .*no cluster.*pgcm init.*pgcm join/s);
    for (const other of [shown(nothing), text(nothing, true), text({ ...nothing, members: [pg01] })])
      assert.match(other, /no key/);
  });

  it('does not take the last reports of a lost host for the present', () => {
    const found = [ofProxy('stale-proxy', 'pg03'), finding('etcd-member-down', 'pg03', '')];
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

it('the advice of a finding of the status depends on its values', () => {
  const usual = finding('no-primary', '', '', 'do this');
  const ends = [usual, circumstance('under-member-maintenance', 'pg01', {})];
  const inEtcd = { reads: ['route', 'lock'], error: foreign('no member answers') } as const;
  // prettier-ignore
  const cases: readonly (readonly [Problem, RegExp])[] = [
    [statusFinding('member-unreported', 'pg03', { isSpare: true }), /lost for good.*pgcm remove pg03$/],
    [statusFinding('member-unreported', 'pg03', { isSpare: false }), /systemctl status pgcm-supervise$/],
    [statusFinding('member-postgres-unusable', 'pg03', { state: 'hanging', isNative: true }), /member hangs: .*journalctl/],
    [statusFinding('member-postgres-unusable', 'pg03', { state: '', isNative: false }), /is stopped: .*cluster manager/],
    [statusFinding('member-being-repaired', 'pg03', { step: { text: 'rewinding' }, advances: true }), /back: rewinding: wait/],
    [statusFinding('member-being-repaired', 'pg03', { step: { text: '' }, advances: false }), /no advance.*journalctl/],
    [statusFinding('etcd-reads-failed', [], { ...inEtcd, mayBeNative: true }), /the route, the failover lock: no member answers: .*pgcm recover --dry-run$/],
    [statusFinding('etcd-reads-failed', [], { ...inEtcd, mayBeNative: false }), /systemctl status pgcm-etcd etcd$/],
    [statusFinding('inspection-unsupported', 'pg01', { endpoint: 'pg01:8080' }), /^pg01:8080: .*install the current pgcm supervise/],
    [statusFinding('move-unfinished', [], { direction: 'in', names: ['a', 'b'] }), /run pgcm move-in on a and b$/],
    [circumstance('under-promotion', 'pg01', { usual }), /: wait .* pg01 is being promoted.*: do this$/],
    [circumstance('under-job', [], { usual }), /: wait for the running job.*stuck, do this$/],
    [circumstance('under-maintenance', [], { ends }), /To end it, do this; then run: pgcm maintenance off pg01$/],
  ];
  for (const [{ text, wayOut }, expected] of cases) assert.match(`${text}: ${wayOut}`, expected);
});

describe('a slot for a member that pgcm cannot look up in etcd', () => {
  for (const oversized of [false, true])
    it(`is not to be dropped, if it keeps ${oversized ? 'much' : 'little'} WAL`, async () => {
      const checkup = checkupWith({ slots: [slotWith('pg04', { oversized })] }, { runsPostgres: true });
      const facts = withInspection((await healthyFacts()).facts, 'pg03', (found) => ({ ...found, checkup }));
      const advice = (known: Facts): string =>
        statusFindings(known)
          .map(({ wayOut }) => wayOut)
          .join();
      assert.match(advice(facts), /pg_drop_replication_slot/);
      const withoutEtcd: Facts = {
        ...facts,
        coordination: { kind: 'failure', error: 'no answer', why: 'other' },
      };
      assert.doesNotMatch(advice(withoutEtcd), /pg_drop_replication_slot/);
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

it('a standby without WAL is described as such', () => {
  const { text } = statusFinding('member-without-wal', 'pg03', { timeline: 1, isNative: false });
  assert.match(text, /^this standby receives no WAL/);
});
