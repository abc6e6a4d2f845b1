import assert from 'node:assert/strict';
import { beforeEach, describe, it } from 'node:test';
import { PgcmError } from '../../src/domain/errors.js';
import type { NodeInspection } from '../../src/domain/checks/inspection.js';
import type { NodeApi } from '../../src/domain/cluster/node-api.js';
import type { PublishedTopology } from '../../src/domain/cluster/published-topology.js';
import { clusterStatus as statusRecord, historyJson, statusJson } from '../../src/cli/text/json.js';
import { untilAborted } from '../../src/util/time/deadline.js';
import type { JournalEntry } from '../../src/domain/operations/operation.js';
import { pausedHostFindings } from '../../src/checks/findings/paused-hosts.js';
import { clusterStatus, type ClusterStatus, type StatusSources as Sources } from '../../src/checks/status.js';
import { eventsOf } from '../../src/cli/status/events.js';
import { statusLines } from '../../src/cli/status/layout.js';
import { plainText } from '../../src/cli/terminal/lines.js';
import { historyText } from '../../src/cli/text/history.js';
import { checkupWith } from '../fakes/checkup.js';
import { FakeEntitlements } from '../fakes/entitlements.js';
import { FakeHistory, reportOf } from '../fakes/history.js';
import { FakeLock } from '../fakes/lock.js';
import { healthyTopology } from '../fakes/manager.js';
import { FakePauseRequests } from '../fakes/pause-requests.js';
import { FakeProxyRegistry, proxyOf } from '../fakes/proxies.js';
import { FakeRoutes } from '../fakes/routes.js';
import { readDocument } from '../support/document.js';
import type { HostReport } from '../../src/domain/operations/upkeep.js';
import { finding, type Finding } from '../../src/domain/checks/finding.js';
import type { Topology } from '../../src/domain/cluster/topology.js';
import { EMPTY_SPEC, withMember } from '../../src/domain/operations/spec.js';
import type { EntitlementReading } from '../../src/domain/replication/entitlement.js';
import { isWell } from '../../src/domain/checks/verdict.js';
import { journalEntry } from '../../src/adapters/etcd/stores/operations/operation-records.js';
import { awayObstacle } from '../fakes/node.js';

const never = new AbortController().signal;
const names = ['pg01', 'pg02', 'pg03'] as const;
const addressOf = (name: string): string => `10.77.0.1${name.slice(-1)}`;
const holder = { id: 'run-1', host: 'ops01', pid: 4711, since: '2026-01-01T00:00:00Z' };
const request = {
  id: 'run-1',
  phase: 'pause',
  release: undefined,
  next: undefined,
  duration: 25_000,
  timeout: 5_000,
} as const;

let routes: FakeRoutes;
let lock: FakeLock;
let requests: FakePauseRequests;
let proxies: FakeProxyRegistry;
let history: FakeHistory;
let topology: PublishedTopology | undefined;
let nodes: Record<string, NodeInspection | Error | 'hangs'>;

beforeEach(() => {
  routes = new FakeRoutes();
  routes.put('10.77.0.11');
  lock = new FakeLock();
  requests = new FakePauseRequests(lock);
  proxies = new FakeProxyRegistry();
  for (const id of ['app01', 'pg01']) proxies.put(proxyOf(id));
  history = new FakeHistory();
  topology = {
    systemIdentifier: '7',
    timeline: 4,
    members: names.map((name) => ({
      name,
      address: addressOf(name),
      role: name === 'pg01' ? 'primary' : 'standby',
      syncState: 'unknown',
      lag: undefined,
      up: true,
    })),
    primary: { state: 'up', name: 'pg01', since: '2026-01-01T21:00:00Z' },
  };
  nodes = Object.fromEntries(names.map((name) => [name, inspectionOf(name)]));
});

function inspectionOf(name: string, parts: Partial<NodeInspection> = {}): NodeInspection {
  const primary = name === 'pg01';
  const sender = { state: 'streaming', lag: 2_048, stale: undefined } as const;
  return {
    node: name,
    proxy: name,
    manager: { topology: healthyTopology(), obstacles: [], moves: [] },
    postgres: {
      systemIdentifier: '7',
      inRecovery: !primary,
      timeline: 4,
      receiving: !primary,
      senders: primary
        ? [
            { ...sender, name: 'pg02', address: addressOf('pg02'), syncState: 'sync' },
            { ...sender, name: 'walreceiver', address: addressOf('pg03'), syncState: 'async' },
          ]
        : [],
      transactions: [],
    },
    bouncers: [],
    problems: [],
    ...parts,
  };
}

const entitlements = new FakeEntitlements();

function look(signal = never, more: Partial<Sources> = {}, settle = 0): Promise<ClusterStatus> {
  const apis = names.map((name) => ({
    endpoint: `${name}:8080`,
    inspect: async (_timeout: number, on: AbortSignal): Promise<NodeInspection> => {
      const answer = nodes[name];
      if (answer === 'hangs') await untilAborted(on);
      if (answer instanceof Error) throw answer;
      return answer as NodeInspection;
    },
  })) as unknown as readonly NodeApi[];
  const sources = {
    routes,
    topology: { read: () => Promise.resolve(topology) },
    proxies,
    lockView: lock,
    requests,
    history,
    entitlements,
    apis,
    ...more,
  };
  const timeouts = { etcd: 100, inspection: 100, settle };
  return clusterStatus(sources, timeouts, () => new Date('2026-01-02T00:10:00Z'), signal);
}

/** The text of `pgcm status --verbose`. status-layout.test.ts has the tests of the short form. */
function statusText(status: ClusterStatus): string {
  return plainText(statusLines(status, { verbose: true, events: eventsOf(status.history, []) }));
}

describe('the status during routine work', () => {
  function managerSays(obstacles: readonly Finding[], parts: Partial<Topology> = {}): void {
    const manager = { topology: { ...healthyTopology(), ...parts }, obstacles, moves: [] };
    nodes = Object.fromEntries(names.map((name) => [name, inspectionOf(name, { manager })]));
  }
  const change = (name: string, postgres: NodeInspection['postgres']): void =>
    void (nodes[name] = { ...(nodes[name] as NodeInspection), postgres });
  const restartPrimary = (): void => change('pg01', inspectionOf('pg02').postgres);
  const text = async (more?: Partial<Sources>): Promise<string> =>
    plainText(statusLines(await look(never, more), { verbose: false }));
  const firstNext = async (more?: Partial<Sources>): Promise<string> =>
    /Next: (.*)/.exec(await text(more))?.[1] ?? '';
  const ofCluster = finding('maintenance', '', 'the cluster is in maintenance mode', 'run: end-all');
  const ofNode = (name: string): Finding =>
    finding('maintenance', '', `${name} is in maintenance mode`, `run: end-${name}`);
  const noPrimary = { primary: { kind: 'none', why: 'it runs as a standby' } } as const;

  it('a third node that is away is one problem with its way back, and a failover should work', async () => {
    const members = healthyTopology().members.map((one) =>
      one.name === 'pg03' ? { ...one, role: 'stopped' as const } : one,
    );
    managerSays([awayObstacle('pg03')], { members });
    change('pg03', undefined);
    assert.match(
      await text(),
      /1 problem\.[^]*Failover +should work[^]*pg03: this member is in standby mode\n +Next: run: come-back/,
    );
  });

  it('after a restart of the primary in maintenance, the first advice ends the maintenance', async () => {
    for (const [obstacles, parts, command] of [
      [[ofCluster], {}, 'end-all'],
      [[ofCluster], noPrimary, 'end-all'],
      [[ofNode('pg03'), ofNode('pg01')], {}, 'end-pg01'],
    ] as const) {
      managerSays(obstacles, parts);
      restartPrimary();
      assert.equal(
        await firstNext(),
        `no standby is promoted during maintenance. To end it, run: ${command}`,
      );
    }
  });

  it('the same holds if the primary does not start again, and clients are held', async () => {
    managerSays([ofCluster]);
    change('pg01', undefined);
    proxies.put(proxyOf('app01', { hold: { kind: 'held', why: 'no answer' } }));
    assert.match(await firstNext(), /run: end-all$/);
  });

  it('the maintenance of another node is not blamed', async () => {
    managerSays([ofNode('pg03')]);
    restartPrimary();
    assert.match(await firstNext(), /see the log/);
  });

  it('the maintenance of a member is blamed if no other member may be promoted', async () => {
    managerSays([], noPrimary);
    restartPrimary();
    const spec = withMember(EMPTY_SPEC, 'pg01', { maintenance: true });
    const known = { members: [], reports: [], moves: [], maintenance: false, spec };
    const entitling = (...all: readonly string[]): Partial<Sources> => {
      const record = { timeline: 4, entitled: new Map(all.map((name) => [name, 0n])) };
      const reading = { kind: 'record', record, revision: 1n } as unknown as EntitlementReading;
      return {
        coordination: { read: () => Promise.resolve(known) },
        entitlements: { read: () => Promise.resolve(reading) },
      };
    };
    assert.match(await firstNext(entitling('pg01')), /run: pgcm maintenance off pg01$/);
    assert.doesNotMatch(await firstNext(entitling('pg01', 'pg02')), /maintenance/);
  });
});

describe('the status of a healthy cluster', () => {
  it('shows the role and replication state of every member, and no problems', async () => {
    history.reports = [reportOf('run-0')];
    const status = await look();
    assert.deepEqual([status.wrong, status.unknown, isWell(status)], [[], [], true]);
    assert.deepEqual(
      status.members.map((m) => [
        m.name,
        m.address,
        m.api,
        m.role,
        m.syncState,
        m.streaming,
        m.lag,
        m.timeline,
      ]),
      [
        ['pg01', '10.77.0.11', 'pg01:8080', 'primary', 'unknown', undefined, undefined, 4],
        ['pg02', '10.77.0.12', 'pg02:8080', 'standby', 'sync', true, 2_048, 4],
        // The application_name of this standby is not its node name, so the standby is found by its address.
        ['pg03', '10.77.0.13', 'pg03:8080', 'standby', 'async', true, 2_048, 4],
      ],
    );
  });

  it('lists a notice under "Note", and is still well', async () => {
    const checkup = checkupWith({ weakCommits: ['off for the server'] });
    nodes = Object.fromEntries(names.map((name) => [name, inspectionOf(name, { checkup })]));
    assert.match(statusText(await look()), /^All is well\.[^]*\nNote .*synchronous_commit is off/);
  });

  it('does not report commits that wait only for a moment', async () => {
    const waiting = inspectionOf('pg01', { checkup: checkupWith({ commitsWait: 'pgcm blocks them' }) });
    nodes['pg01'] = waiting;
    assert.match((await look(never, {}, 1)).wrong.join(), /commits wait/);
    let reads = 0;
    const read = (): Promise<PublishedTopology | undefined> => {
      if ((reads += 1) === 2) nodes['pg01'] = inspectionOf('pg01');
      return Promise.resolve(topology);
    };
    assert.deepEqual((await look(never, { topology: { read } }, 60_000)).wrong, []);
  });

  it('does not report a proxy that follows while a lost host delays the answer', async () => {
    for (const id of ['app01', 'app02']) proxies.put(proxyOf(id, { route: undefined }));
    nodes['pg03'] = 'hangs';
    const looking = look();
    setImmediate(() => proxies.put(proxyOf('app01')));
    const stale = (await looking).findings.filter(({ kind }) => kind === 'stale-proxy');
    assert.equal(stale.map(({ subject }) => subject).join(), 'proxy app02');
  });

  it('says how to start a PgBouncer that is stopped', async () => {
    proxies.put(proxyOf('app01', { error: 'connect ENOENT; check that this PgBouncer runs, and more' }));
    assert.match(statusText(await look()), /Next: .*app01.*systemctl start pgbouncer/);
  });

  it('names pgcm remove for an offline member, but only while another one is the primary', async () => {
    const members = healthyTopology().members.map((one) => ({ ...one, online: one.name !== 'pg03' }));
    const manager = {
      obstacles: [],
      moves: [],
      topology: { ...healthyTopology(), members, provenRoutes: true },
    } as const;
    nodes = Object.fromEntries(names.map((name) => [name, inspectionOf(name, { manager })]));
    assert.match(statusText(await look()), /Next: .*lost for good.*pgcm remove pg03/);
    nodes['pg01'] = new PgcmError('unavailable', 'no connection');
    assert.doesNotMatch(statusText(await look()), /pgcm remove/);
  });

  it('names the members that may be promoted, if pgcm runs PostgreSQL', async () => {
    assert.doesNotMatch(statusText(await look()), /Entitled/);
    entitlements.put({
      ...{ system: '7', counter: 1, primary: 'pg01', timeline: 4, claim: undefined, highest: 4 },
      entitled: new Map([
        ['pg02', 2n],
        ['pg01', 1n],
      ]),
    });
    try {
      assert.match(statusText(await look()), /^Entitled {2}pg01, pg02 may be promoted$/m);
    } finally {
      entitlements.put(undefined);
    }
  });

  describe("etcd's majority", () => {
    const report = { name: 'pg01', state: 'primary', streams: false, record: 1, position: 0n, doing: 'wait' };
    const reports = [{ ...report, primaryOf: 1, asks: 0, answers: 0 }];
    const coordination = {
      read: () => Promise.resolve({ members: [], moves: [], maintenance: false, reports }),
    };
    /** A name that begins with `!` does not answer. */
    const lookWith = (voters: readonly string[] | undefined, more: Partial<Sources> = { coordination }) => {
      const found = voters?.map((name) => ({
        ...{ name: name.replace('!', ''), works: !name.startsWith('!') },
        hosts: [addressOf(name)],
      }));
      return look(never, { ...more, etcdMembers: { voters: () => Promise.resolve(found) } });
    };

    it('three voters that answer are enough, and one of them may be a witness', async () => {
      const status = await lookWith(['pg01', 'pg02', 'witness9']);
      assert.deepEqual([status.wrong, status.notes], [[], []]);
    });

    it('a voter that does not answer is a problem, because the list of members still has it', async () => {
      const { wrong } = await lookWith(['pg01', 'pg02', '!witness9']);
      assert.match(String(wrong), /^witness9: .*does not answer.*pg01 is lost, etcd has no majority/);
    });

    it("a silent voter on the primary's host is a problem too, but not for a failover", async () => {
      const { wrong } = await lookWith(['!pg01', 'pg02', 'pg03']);
      assert.match(String(wrong), /^pg01: this member of etcd/);
      assert.doesNotMatch(String(wrong), /no failover/);
    });

    it('blames the host, and not etcd, if pgcm is silent there too', async () => {
      const wrong = async (...voters: string[]): Promise<string> => String((await lookWith(voters)).wrong);
      nodes['pg03'] = new PgcmError('unavailable', 'no connection');
      const lost = await wrong('pg01', 'pg02', '!pg03');
      assert.match(lost, /^pg03: this host .* does not answer.*no failover/);
      assert.doesNotMatch(lost, /repair-etcd/);
      assert.match(await wrong('pg01', '!pg02', 'pg03'), /^pg02: this member of etcd.*repair-etcd/);
      assert.match(await wrong('pg01', '!pg02', '!pg03'), /pg03: this host.*pgcm recover/);
    });

    it("too few voters are a problem if the primary's host has one, with any cluster manager", async () => {
      assert.match(String((await lookWith(['pg01'])).wrong), /only one voting member.*no failover/);
      assert.match(
        String((await lookWith(['pg01', 'pg02'], {})).wrong),
        /only 2 voting members.*no failover/,
      );
    });

    it('too few voters on other hosts are a note in a native cluster', async () => {
      const status = await lookWith(['pg02']);
      assert.equal(isWell(status), true);
      assert.match(String(status.notes), /only one voting member/);
      assert.deepEqual((await lookWith(['etcd9'], {})).notes, []);
    });

    it('says so if it cannot ask the voters', async () => {
      assert.match(
        String((await lookWith(undefined)).notes),
        /cannot tell whether each member of etcd works/,
      );
    });
  });

  it('explains that failover is blocked if every member in the entitlement record is stopped', async () => {
    const waiting = healthyTopology();
    const manager = {
      ...{ obstacles: [], moves: [] },
      topology: {
        ...waiting,
        primary: { kind: 'none', why: 'nobody is promoted' } as const,
        members: waiting.members.map((one) =>
          one.name === 'pg03' ? one : { ...one, role: 'stopped' as const, online: false },
        ),
      },
    };
    nodes = Object.fromEntries(names.map((name) => [name, inspectionOf(name, { manager })]));
    const entitle = (...who: readonly string[]): void =>
      entitlements.put({
        ...{ system: '7', counter: 1, primary: 'pg01', timeline: 4, claim: undefined, highest: 4 },
        entitled: new Map(who.map((name) => [name, 1n])),
      });
    const why =
      /no running member can be promoted without the loss of acknowledged commits; only these members have every acknowledged commit: pg01, pg02/;
    try {
      entitle('pg02', 'pg01');
      assert.match((await look()).wrong.join('\n'), why);
      entitle('pg02', 'pg01', 'pg03');
      assert.doesNotMatch((await look()).wrong.join('\n'), /every acknowledged commit/);
    } finally {
      entitlements.put(undefined);
    }
  });

  it('is printed as a table that is at most 100 characters wide', async () => {
    history.reports = [reportOf('run-0')];
    const text = statusText(await look());
    assert.match(text, /^Route {5}10\.77\.0\.11 \(pg01\), for 3h10m$/m);
    assert.match(text, /^Lock {6}free$/m);
    assert.match(text, /^pg02 +10\.77\.0\.12 +standby +sync +streaming +2 kB +4 +pg02:8080$/m);
    assert.match(text, /^app01 +app01 +10\.77\.0\.11 \(current\) +running +0 +1 of 1$/m);
    assert.match(text, /^ {2}01-01 00:00:00 {2}switchover pg01 -> pg02: done, paused for 2\.7 s$/m);
    assert.match(text, /^All is well\. pg01 is the primary/);
    for (const line of text.split('\n'))
      assert.ok(line.length <= 100, `this line is longer than 100 characters: ${line}`);
  });

  it('can be printed as a JSON document that matches its schema', async () => {
    history.reports = [reportOf('run-0')];
    lock.take(holder);
    requests.put(request);
    const json = readDocument(statusRecord, statusJson(await look()));
    assert.equal(json.well, true);
    assert.deepEqual(json.route, { address: '10.77.0.11', revision: '1', since: '2026-01-01T21:00:00Z' });
    assert.deepEqual(json.lock?.holder, holder);
    assert.equal((json.request as { duration_ms: number }).duration_ms, 25_000);
    assert.equal(json.members[1]?.lag_bytes, 2_048);
    assert.equal((json.history as { id: string }[])[0]?.id, 'run-0');
  });

  it('takes route.since from the switchover history if etcd has no list of members', async () => {
    topology = undefined;
    history.reports = [reportOf('b', { outcome: 'refused', status: 3 }), reportOf('a')];
    assert.equal(
      (await look()).route?.since,
      undefined,
      'route.since must be undefined, because the last successful switchover moved the primary to another address',
    );
    routes.put('10.77.0.12');
    assert.equal((await look()).route?.since, '2026-01-01T00:00:03.000Z');
  });
});

describe('if all nodes are still supervised by the older tool pgsql-cluster-manager', () => {
  beforeEach(() => {
    const unsupported = new PgcmError('unsupported', 'Inspect: 12 UNIMPLEMENTED');
    nodes = Object.fromEntries(names.map((name) => [name, unsupported]));
  });

  it('no member is shown as offline, and the status advises an upgrade', async () => {
    const status = await look();
    assert.deepEqual(status.wrong, []);
    assert.match(
      status.unknown.join('\n'),
      /pg01:8080, pg02:8080, pg03:8080: .*install the current pgcm supervise/,
    );
    assert.match(statusText(status), /^pg02 +10\.77\.0\.12 +standby /m);
    const json = readDocument(statusRecord, statusJson(status));
    assert.deepEqual(new Set(json.members.map(({ online }) => online)), new Set([undefined]));
  });

  it('roles are shown as unknown if the list of members in etcd still names the old primary', async () => {
    const route = {
      address: '10.77.0.12',
      revision: routes.put('10.77.0.12'),
      appliedAt: '2026-01-01T00:00:00Z',
    };
    for (const id of ['app01', 'pg01']) proxies.put(proxyOf(id, { route }));
    const status = await look();
    assert.deepEqual(status.wrong, []);
    assert.deepEqual(new Set(status.members.map(({ role }) => role)), new Set(['unknown']));
    assert.match(statusText(status), /^Route {5}10\.77\.0\.12 \(pg02\)$/m);
  });
});

describe('the section "Wrong" of the status', () => {
  const cases: readonly (readonly [string, () => void, RegExp])[] = [
    ['a missing route', () => routes.remove(), /etcd has no address of the primary: the key does not exist/],
    [
      'a route that is not a valid address',
      () => routes.putBad('"x" is no address'),
      /etcd has no address of the primary: "x" is no address/,
    ],
    [
      'a route that does not point to the primary',
      () => {
        const route = {
          address: '10.77.0.13',
          revision: routes.put('10.77.0.13'),
          appliedAt: '2026-01-01T00:00:00Z',
        };
        for (const id of ['app01', 'pg01']) proxies.put(proxyOf(id, { route }));
      },
      /clients are sent to 10\.77\.0\.13, but the primary pg01 has the address 10\.77\.0\.11/,
    ],
    [
      'two servers that take writes',
      () => (nodes['pg02'] = inspectionOf('pg01', { node: 'pg02' })),
      /PostgreSQL runs as a primary on more than one member: pg01, pg02/,
    ],
    [
      'an obstacle to a switchover',
      () => {
        const obstacle = finding('ban', '', 'cli-ban-x on pg02', 'crm_resource --clear');
        const manager = { topology: healthyTopology(), obstacles: [obstacle], moves: [] };
        for (const name of names) nodes[name] = inspectionOf(name, { manager });
      },
      /^cli-ban-x on pg02 \(crm_resource --clear\)$/,
    ],
    [
      'a leftover request to move the primary',
      () => {
        nodes['pg01'] = inspectionOf('pg01', {
          manager: { topology: healthyTopology(), obstacles: [], moves: ['run-0'] },
        });
      },
      /a request to move the primary, left by switchover run-0\b.*pgcm cleanup/,
    ],
    [
      'a leftover pause request',
      () => requests.put(request),
      /a request to pause all clients, left by switchover run-1\b.*pgcm cleanup/,
    ],
    [
      'a proxy that is still paused for a switchover that has ended',
      () => proxies.put(proxyOf('app01', { pause: { kind: 'paused', request: 'run-0' } })),
      /^proxy app01 still pauses its clients for switchover run-0 .*pgcm cleanup/,
    ],
    [
      'a proxy that uses an old revision of the published address',
      () => {
        routes.put('10.77.0.11');
        proxies.put(
          proxyOf('pg01', {
            route: { address: '10.77.0.11', revision: 2n, appliedAt: '2026-01-01T00:00:00Z' },
          }),
        );
      },
      /^proxy app01: this proxy sends clients to 10\.77\.0\.11 \(revision 1\), but the published primary is 10\.77\.0\.11 \(revision 2\)/,
    ],
    [
      'a proxy that finds no primary and holds its clients',
      () => proxies.put(proxyOf('app01', { hold: { kind: 'held', why: 'nothing listens at 10.77.0.11' } })),
      /^proxy app01: the clients of this proxy wait, .* no primary: nothing listens at 10\.77\.0\.11 \(start a primary/,
    ],
    [
      'a proxy whose clients get errors because no primary appeared within hold-timeout',
      () => proxies.put(proxyOf('app01', { hold: { kind: 'over', why: 'nothing listens at 10.77.0.11' } })),
      /^proxy app01: the clients of this proxy get errors.*hold-timeout: nothing listens .* \(start a primary/,
    ],
    [
      "a proxy's error",
      () => proxies.put(proxyOf('app01', { error: 'the template is gone' })),
      /^proxy app01: the template is gone \(see the log of pgcm proxy on app01\)$/,
    ],
    [
      'a proxy that could not pause',
      () =>
        proxies.put(proxyOf('app01', { pause: { kind: 'failed', request: 'run-0', error: 'it is busy' } })),
      /^proxy app01: this proxy could not pause its clients: it is busy \(see the log of pgcm proxy on app01\)$/,
    ],
    [
      'a proxy that vanished',
      () => proxies.remove('app01'),
      /^proxy app01: .* on app01 is not registered now.*--forget-proxy app01/,
    ],
  ];
  for (const [what, break_, expected] of cases) {
    it(`reports ${what}`, async () => {
      break_();
      const { wrong, unknown } = await look();
      assert.deepEqual(unknown, []);
      assert.equal(wrong.length, 1, `exactly one problem must be reported: ${wrong.join('; ')}`);
      assert.match(wrong[0] ?? '', expected);
    });
  }

  for (const [kind, shown] of [
    ['held', 'held: no primary'],
    ['over', 'errors: no primary'],
  ] as const) {
    it(`shows "${shown}" for a proxy without a primary, and gives the reason in JSON`, async () => {
      const why = 'nothing listens at 10.77.0.11';
      proxies.put(proxyOf('app01', { hold: { kind, why } }));
      const status = await look();
      const text = statusText(status);
      assert.match(
        text,
        new RegExp(`^app01 +app01 +10\\.77\\.0\\.11 \\(current\\) +${shown} +0 +1 of 1$`, 'm'),
      );
      assert.match(text, /\nWrong\n {2}proxy app01: the clients of this proxy .*nothing listens/);
      assert.doesNotMatch(text, /All is well/);
      // The exit status of pgcm status depends on isWell().
      assert.equal(isWell(status), false);
      const json = readDocument(statusRecord, statusJson(status));
      assert.equal(json.well, false);
      assert.deepEqual((json.proxies as { hold: unknown }[])[0]?.hold, { kind, why });
      assert.equal(json.wrong.length, 1);
    });
  }

  it('lists neither the pause request nor the move request of a running switchover', async () => {
    lock.take(holder);
    requests.put(request);
    proxies.put(proxyOf('app01', { pause: { kind: 'paused', request: 'run-1' } }));
    const manager = { topology: healthyTopology(), obstacles: [], moves: ['run-1'] };
    for (const name of names) nodes[name] = inspectionOf(name, { manager });
    const status = await look();
    assert.deepEqual(status.wrong, []);
    assert.match(statusText(status), /^Lock {6}held by switchover run-1 on ops01, pid 4711, for 1d0h$/m);
    assert.match(statusText(status), /^Moves {5}requested by switchover run-1$/m);
  });

  it('is printed with one line for each problem, and without control characters', async () => {
    proxies.put(proxyOf('app01', { error: 'bad\u001b[31m\nthing' }));
    const text = statusText(await look());
    assert.match(
      text,
      /\nWrong\n {2}proxy app01: bad \[31m thing\n {4}Next: see the log of pgcm proxy on app01\n/,
    );
  });
});

describe('the section "Not known" of the status', () => {
  it('includes a node that does not answer in time', async () => {
    nodes['pg02'] = new PgcmError('unavailable', 'pg02:8080: connection refused');
    nodes['pg03'] = 'hangs';
    const status = await look();
    assert.equal(status.unknown.length, 2);
    assert.match(status.unknown.join('\n'), /pg02:8080: connection refused/);
    assert.match(status.unknown.join('\n'), /pg03:8080: no answer within 100ms/);
    assert.deepEqual([isWell(status), status.members.length], [false, 3]);
  });

  it('lists all failed etcd reads in one entry if etcd is down', async () => {
    const failure = new PgcmError('unavailable', 'etcd: no member answers');
    for (const store of [routes, lock, requests, proxies, history]) store.failure = failure;
    const status = await look();
    assert.deepEqual(status.unknown, [
      'etcd did not return the route, the proxies, the proxies that were registered earlier, the history, ' +
        'the failover lock, the pause request: ' +
        'etcd: no member answers',
    ]);
    assert.equal(status.vanished.length, 0);
    const text = statusText(status);
    assert.match(text, /^Route {5}not known$/m);
    assert.match(text, /^Clients {3}not known$/m);
    assert.match(text, /^pg01 /m);
    assert.match(text, /\nNot known\n.*the history.*\n {4}Next: .*systemctl status pgcm-etcd/);
    assert.doesNotMatch(text, /All is well/);
  });

  it('shows an unreadable lock as "not known" instead of "free"', async () => {
    lock.failure = new PgcmError('unavailable', 'etcd: no member answers');
    assert.match(statusText(await look()), /^Lock {6}not known$/m);
  });

  it('includes the errors that a node hit while inspecting itself', async () => {
    nodes['pg03'] = inspectionOf('pg03', { problems: ['pacemaker: crm_mon: not found'], manager: undefined });
    assert.deepEqual((await look()).unknown, ['pg03:8080: pacemaker: crm_mon: not found']);
  });

  it('is not printed if SIGINT arrives before the nodes answer: the whole command fails instead', async () => {
    for (const name of names) nodes[name] = 'hangs';
    await assert.rejects(look(AbortSignal.abort(new PgcmError('aborted', 'SIGINT'))), /SIGINT/);
  });
});

describe('the switchover history', () => {
  it('shows each report with its steps, failures and findings', () => {
    const blocker = {
      weight: 'overridable',
      kind: 'blocker',
      subject: 'pid 7',
      text: 'open for 1m',
      wayOut: 'end it',
    };
    const failed = reportOf('run-9', {
      outcome: 'rolledBack',
      status: 4,
      message: 'nothing was moved',
      steps: [
        { name: 'check', ms: 80, error: '' },
        { name: 'pause', ms: 5_000, error: 'app01: a transaction is open' },
      ],
      findings: [blocker as never],
      longestWait: 4_900,
    });
    const text = historyText({
      reports: [failed, reportOf('run-8')],
      problems: ['/pgcm/history/x is not a valid report'],
    });
    assert.match(text, /^2026-01-01T00:00:00\.000Z {2}rolledBack \(exit status 4\) {2}pg01 -> pg02$/m);
    assert.match(text, /clients were paused for 2\.7 s, and the longest wait was 4\.9 s/);
    assert.match(text, /^ {2}check 80 ms, pause 5\.0 s$/m);
    assert.match(text, /^ {2}failed: pause: app01: a transaction is open$/m);
    assert.match(text, /^ {2}overridable \(blocker\): pid 7 open for 1m: end it$/m);
    assert.match(text, /could not read this report: \/pgcm\/history\/x/);
    assert.match(
      historyText({ reports: [{ ...failed, forced: true }], problems: [] }),
      /overridden by --force \(blocker\)/,
    );
    assert.ok(text.indexOf('run-9') < text.indexOf('run-8'));
  });

  it('can be printed as JSON, and an empty history is printed as "There are no reports of failovers"', () => {
    const json = JSON.parse(historyJson({ reports: [reportOf('a')], problems: [] })) as {
      reports: unknown[];
    };
    assert.equal(json.reports.length, 1);
    assert.equal(historyText({ reports: [], problems: [] }), 'There are no reports of failovers.\n');
  });
});

describe('certificates and updates', () => {
  const [soon, later] = ['2026-01-10T00:00:00Z', '2030-01-01T00:00:00Z'];
  const host = (name: string, parts: Partial<HostReport>): HostReport => ({
    name,
    certificates: [],
    old: [],
    stage: '',
    problem: '',
    keys: [],
    ...parts,
  });
  const withHosts = (...all: HostReport[]): Promise<ClusterStatus> =>
    look(never, { hosts: { list: () => Promise.resolve(all) } });

  it('each certificate that ends soon is a problem, and the CA is named once', async () => {
    const ca = { kind: 'ca', expires: soon } as const;
    const { wrong } = await withHosts(
      host('pg01', {
        certificates: [ca, { kind: 'server', expires: soon }, { kind: 'host', expires: later }],
      }),
      host('witness', { certificates: [ca, { kind: 'host', expires: soon }] }),
    );
    assert.deepEqual(
      wrong.map((line) => line.replace(/ expires on 2026-01-10 .*/, '')),
      ['the certificate of the CA', "PostgreSQL's own certificate on pg01", 'the certificate of witness'],
    );
  });

  it('what a proxy really uses counts more than the last report of its host', async () => {
    proxies.put({ ...proxyOf('app01'), certificateExpires: soon });
    const { wrong } = await withHosts(host('app01', { certificates: [{ kind: 'host', expires: later }] }));
    assert.match(wrong.join(), /^the certificate of app01 expires on 2026-01-10/);
  });

  it('a host that is off runs no old code', async () => {
    nodes['pg03'] = new PgcmError('unavailable', 'no connection');
    const { notes } = await withHosts(...['pg02', 'pg03'].map((name) => host(name, { old: ['pgbouncer'] })));
    assert.match(notes.join('\n'), /^pg02: these services still run/m);
  });

  it('each bad or untested version is one note', async () => {
    const status = await withHosts(
      host('a', { versions: { pgbouncer: '1.25.2', etcd: '3.5.33' } }),
      host('b', { versions: { pgbouncer: '1.25.2', etcd: '9.0.1' } }),
      host('c', {}),
    );
    assert.ok(isWell(status));
    assert.match(
      status.notes.join('\n'),
      /^a, b: PgBouncer 1\.25\.2 can lock .*\nb: pgcm is not tested with etcd 9\.0\.1/m,
    );
  });

  it('old code is a note, with what its restart means for clients', async () => {
    const status = await withHosts(
      host('a', { old: ['pgbouncer'] }),
      host('b', { old: ['pgbouncer'] }),
      host('c', { old: ['pgcm-etcd'] }),
    );
    assert.ok(isWell(status));
    assert.match(
      status.notes.join('\n'),
      /^a, b: .*: pgbouncer .*reconnect once\)\nc: .*: pgcm-etcd \(run: pgcm restart --pending\)$/m,
    );
  });
});

describe('hosts that were only paused', () => {
  const now = new Date('2026-01-02T00:10:00Z');

  function paused(member: string, minutesAgo: number, span: number): readonly JournalEntry[] {
    const entry = (kind: string, after: number, text: string): JournalEntry => {
      const at = new Date(now.getTime() - minutesAgo * 60_000 + after).toISOString();
      const primaries = { from: member, to: 'pg03' };
      return journalEntry.parse(
        Buffer.from(JSON.stringify({ id: kind + at, at, kind, text, by: '', primaries })),
        '',
      );
    };
    return [
      entry('needless-failover', span, `PostgreSQL on ${member} kept running while pg03 replaced it.`),
      entry('failover', 0, `pg03 has replaced ${member}: its host is silent`),
    ];
  }
  const last = paused('pg01', 5, 3_000);
  const several = [...last, ...paused('pg02', 20, 8_000), ...paused('pg01', 60, 1_500)];

  it('are found whatever the history says about them', async () => {
    const entries = several.map((entry) =>
      journalEntry.parse(Buffer.from(journalEntry.stored({ ...entry, text: 'other words' })), ''),
    );
    assert.match((await look(never, { entries: Promise.resolve(entries) })).notes.join(), /3 failovers/);
  });

  it('get a note with the pauses, and with a limit above the longest', async () => {
    const status = await look(never, { entries: Promise.resolve(several) });
    assert.match(
      status.notes.join(),
      /3 failovers .* 3.0 s on pg01, 8.0 s on pg02, 1.5 s on pg01 .*pgcm config set silence-timeout=10s/,
    );
    assert.ok(isWell(status));
  });

  it('get none for one pause, after a day, for a long outage, or with a sufficient limit', () => {
    for (const earlier of [[], last, paused('pg02', 1_441, 3_000), paused('pg02', 60, 300_000)])
      assert.deepEqual(pausedHostFindings([...last, ...earlier], now), []);
    assert.deepEqual(pausedHostFindings(several, now, 10_000), []);
  });
});
