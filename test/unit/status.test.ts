import assert from 'node:assert/strict';
import { beforeEach, describe, it } from 'node:test';
import { PgcmError } from '../../src/domain/errors.js';
import type { NodeInspection } from '../../src/domain/checks/inspection.js';
import type { PublishedTopology } from '../../src/domain/cluster/published-topology.js';
import { clusterStatus as statusRecord, historyJson, statusJson } from '../../src/cli/text/json.js';
import type { JournalEntry } from '../../src/domain/operations/operation.js';
import { pausedHostFindings } from '../../src/checks/findings/paused-hosts.js';
import { type ClusterStatus, type StatusSources as Sources } from '../../src/checks/status.js';
import { historyText } from '../../src/cli/text/history.js';
import { checkupWith, memberReport } from '../fakes/checkup.js';
import { reportOf } from '../fakes/history.js';
import { healthyTopology } from '../fakes/manager.js';
import { proxyOf } from '../fakes/proxies.js';
import { readDocument } from '../support/document.js';
import { awayObstacle } from '../fakes/node.js';
import type { Finding } from '../../src/domain/checks/finding.js';
import { foreign, type Problem } from '../../src/domain/problems/problem.js';
import { Statement } from '../../src/domain/checks/statements.js';
import { finding } from '../support/made-up-findings.js';
import type { Topology } from '../../src/domain/cluster/topology.js';
import { EMPTY_SPEC, withMember } from '../../src/domain/operations/spec.js';
import type { EntitlementReading } from '../../src/domain/replication/entitlement.js';
import { journalEntry } from '../../src/adapters/etcd/stores/operations/operation-records.js';
import {
  addressOf,
  entitlements,
  history,
  holder,
  inspectionOf,
  lock,
  look,
  names,
  never,
  nodes,
  proxies,
  publishNoTopology,
  request,
  requests,
  routes,
  statusText,
  topology,
  resetCluster,
} from '../fakes/status-cluster.js';

const isWell = ({ verdict }: ClusterStatus): boolean => verdict.level === 'well';

/** The kind and the hosts of each finding of this level. */
const listed = ({ findings }: ClusterStatus, level = 'problem'): readonly string[] =>
  findings.flatMap((one) => (one.level === level ? [one.kind, ...one.hosts].join(' ') : []));

const withCode = ({ findings }: ClusterStatus, code: string): readonly Finding[] =>
  findings.filter((one) => one.code === code);

describe('the status during routine work', () => {
  beforeEach(resetCluster);

  function managerSays(obstacles: readonly Finding[], parts: Partial<Topology> = {}): void {
    const manager = { topology: { ...healthyTopology(), ...parts }, obstacles, moves: [] };
    for (const name of names) nodes[name] = inspectionOf(name, { manager });
  }
  const change = (name: string, postgres: NodeInspection['postgres']): void =>
    void (nodes[name] = { ...(nodes[name] as NodeInspection), postgres });
  const restartPrimary = (): void => change('pg01', inspectionOf('pg02').postgres);
  /** The advice of whatever must end before the worst cause can. */
  async function awaited(more?: Partial<Sources>): Promise<readonly Problem[] | undefined> {
    const { circumstance } = (await look(never, more)).verdict.causes[0]?.first ?? assert.fail();
    return circumstance?.code === 'under-maintenance'
      ? (circumstance.values['ends'] as Problem[])
      : undefined;
  }
  const ofCluster = finding('maintenance', '', 'the cluster is in maintenance mode', 'run: end-all');
  const ofNode = (name: string): Finding =>
    finding('maintenance', name, `${name} is in maintenance mode`, `run: end-${name}`);
  const noPrimary = { primary: { kind: 'none', why: 'it runs as a standby' } } as const;

  it('a third node that is away is one problem with its way back, and a failover should work', async () => {
    const members = healthyTopology().members.map((one) =>
      one.name === 'pg03' ? { ...one, role: 'stopped' as const } : one,
    );
    const away = awayObstacle('pg03');
    managerSays([away], { members });
    change('pg03', undefined);
    const status = await look();
    assert.deepEqual(
      [listed(status), status.verdict.failover.code],
      [['member-down pg03'], 'failover-works'],
    );
    assert.deepEqual(withCode(status, 'member-away')[0]?.values, { away });
  });

  it('after a restart of the primary in maintenance, the first advice ends the maintenance', async () => {
    for (const [obstacles, parts] of [
      [[ofCluster], {}],
      [[ofCluster], noPrimary],
      [[ofNode('pg03'), ofNode('pg01')], {}],
    ] as const) {
      managerSays(obstacles, parts);
      restartPrimary();
      assert.deepEqual(await awaited(), obstacles.slice(-1));
    }
  });

  it('the same holds if the primary does not start again, and clients are held', async () => {
    managerSays([ofCluster]);
    change('pg01', undefined);
    proxies.put(proxyOf('app01', { hold: { kind: 'held', why: 'no answer' } }));
    assert.deepEqual(await awaited(), [ofCluster]);
  });

  it('the maintenance of another node is not blamed', async () => {
    managerSays([ofNode('pg03')]);
    restartPrimary();
    assert.equal(await awaited(), undefined);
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
    const [end] = (await awaited(entitling('pg01'))) ?? [];
    assert.deepEqual([end?.code, end?.hosts], ['under-member-maintenance', ['pg01']]);
    assert.equal(await awaited(entitling('pg01', 'pg02')), undefined);
  });
});

describe('the status of a healthy cluster', () => {
  beforeEach(resetCluster);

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
    for (const name of names) nodes[name] = inspectionOf(name, { checkup });
    const status = await look();
    assert.deepEqual(
      [isWell(status), status.verdict.causes.map(({ first }) => first.kind)],
      [true, ['weak-commit']],
    );
    assert.match(statusText(status), /^Note /m);
  });

  it('does not report commits that wait only for a moment', async () => {
    const waiting = inspectionOf('pg01', { checkup: checkupWith({ commitsWait: 'pgcm blocks them' }) });
    nodes['pg01'] = waiting;
    assert.deepEqual(listed(await look(never, {}, 1)), ['commits-wait pg01']);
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

  it('does not believe a standby that calls itself streaming, if the primary hears nothing from it', async () => {
    const { postgres } = inspectionOf('pg01');
    const [sync, async] = postgres?.senders ?? assert.fail();
    const manager = { topology: { ...healthyTopology(), provenRoutes: true }, obstacles: [], moves: [] };
    const streams = async (...senders: (typeof sync)[]): Promise<unknown[]> => {
      nodes['pg01'] = inspectionOf('pg01', {
        manager,
        postgres: postgres && { ...postgres, senders: senders.filter((one) => one !== undefined) },
      });
      const status = await look();
      return [withCode(status, 'member-without-wal').flatMap(({ hosts }) => hosts), status.verdict.data.code];
    };
    const silent = sync && { ...sync, stale: 'it hangs' };
    assert.deepEqual(await streams(silent, async), [['pg02'], 'data-on-primary-only']);
    assert.deepEqual(await streams(), [['pg02', 'pg03'], 'data-on-primary-only']);
    assert.deepEqual(
      await streams(silent, sync, async && { ...async, state: 'catchup', stale: 'it lacks WAL' }),
      [[], 'data-safe'],
    );
  });

  const record = { timeline: 4, entitled: new Map(['pg01', 'pg02'].map((name) => [name, {}])) };
  const entitled = {
    entitlements: {
      read: () => Promise.resolve({ kind: 'record', record } as unknown as EntitlementReading),
    },
  };

  it('is not sure about a primary whose pgcm is silent, while a standby streams', async () => {
    const members = healthyTopology().members.map((one) =>
      one.name === 'pg01' ? { ...one, online: false, role: 'unknown' as const } : one,
    );
    const unseen = {
      ...healthyTopology(),
      members,
      provenRoutes: true,
      primary: { kind: 'none', why: '' },
    } as const;
    for (const name of names)
      nodes[name] = inspectionOf(name, { manager: { topology: unseen, obstacles: [], moves: [] } });
    nodes['pg01'] = new PgcmError('unavailable', 'no connection');
    const { level, cause, writes, successors } = (await look(never, entitled)).verdict;
    assert.deepEqual(successors?.values['names'], ['pg02']);
    assert.deepEqual(
      [level, cause?.values['code'], writes.code],
      ['unknown', 'primary-unseen', 'writes-may-go-on'],
    );
  });

  it('knows that a primary whose pgcm is silent may still serve, while a standby streams from it', async () => {
    const members = healthyTopology().members.map((one) =>
      one.name === 'pg03' ? one : { ...one, online: false, role: 'unknown' as const },
    );
    const topology = {
      ...healthyTopology(),
      members,
      provenRoutes: true,
      primary: { kind: 'none', why: '' },
    } as const;
    nodes['pg03'] = inspectionOf('pg03', { manager: { topology, obstacles: [], moves: [] } });
    nodes['pg01'] = nodes['pg02'] = new PgcmError('unavailable', 'no connection');
    const { findings } = await look(never, entitled);
    assert.equal(findings.find(({ kind }) => kind === 'nobody-entitled')?.values['mayServeUnseen'], true);
  });

  it('is not sure about a primary whose pgcm has just started', async () => {
    const members = healthyTopology().members.map((one) =>
      one.name === 'pg01' ? { ...one, role: 'stopped' as const } : one,
    );
    const unseen = {
      ...healthyTopology(),
      members,
      provenRoutes: true,
      primary: { kind: 'none', why: '' },
    } as const;
    for (const name of names)
      nodes[name] = inspectionOf(name, { manager: { topology: unseen, obstacles: [], moves: [] } });
    const known = {
      members: [],
      moves: [],
      maintenance: false,
      reports: [{ ...memberReport('pg01'), state: 'unknown', primaryOf: 0 }],
    };
    const coordination = { read: () => Promise.resolve(known) };
    const { verdict } = await look(never, { ...entitled, coordination });
    assert.deepEqual(verdict.successors?.values['names'], ['pg02']);
    assert.deepEqual(
      [verdict.members.get('pg01'), verdict.causes[0]?.first.code, verdict.writes.code],
      ['unknown', 'primary-unseen', 'writes-work'],
    );
  });

  it('names the transaction for which a switchover waits, without its statement', async () => {
    const { postgres } = inspectionOf('pg01');
    const open = {
      user: 'app',
      database: 'app',
      application: '',
      address: '',
      state: 'active',
      query: new Statement('SELECT secret'),
    };
    const transactions = [
      { ...open, pid: 7, age: 5_000 },
      { ...open, pid: 8, age: 5 },
    ];
    nodes['pg01'] = inspectionOf('pg01', { postgres: postgres && { ...postgres, transactions } });
    assert.deepEqual((await look()).findings, []);
    lock.take(holder);
    const status = await look();
    assert.deepEqual(
      status.findings.map(({ kind, hosts, values }) => [kind, hosts, values['pid'], values['user']]),
      [['blocker', ['pg01'], 7, 'app']],
    );
    assert.doesNotMatch(statusJson(status), /secret/);

    lock.take({ ...holder, isCleanup: true });
    assert.deepEqual((await look()).findings, []);
  });

  it('does not take pgcm cleanup for a switchover, although it has the lock under the id of one', async () => {
    lock.take({ ...holder, isCleanup: true });
    const idle = await look();
    assert.deepEqual([idle.verdict.level, idle.verdict.headline.values['work']], ['well', undefined]);
    assert.match(statusText(idle), /^Running +pgcm cleanup on /m);

    requests.put(request);
    proxies.put(proxyOf('app01', { pause: { kind: 'paused', request: holder.id } }));
    const status = await look();
    assert.equal(status.verdict.level, 'problem');
    assert.ok(
      listed(status).some((one) => one.startsWith('leftover-pause')),
      listed(status).join(),
    );
  });

  it('names pgcm remove for an offline member, but only while another one is the primary', async () => {
    const members = healthyTopology().members.map((one) => ({ ...one, online: one.name !== 'pg03' }));
    const manager = {
      obstacles: [],
      moves: [],
      topology: { ...healthyTopology(), members, provenRoutes: true },
    } as const;
    for (const name of names) nodes[name] = inspectionOf(name, { manager });
    const isSpare = async (): Promise<unknown> =>
      withCode(await look(), 'member-unreported')[0]?.values['isSpare'];
    assert.equal(await isSpare(), true);
    nodes['pg01'] = new PgcmError('unavailable', 'no connection');
    assert.equal(await isSpare(), false);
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
      const status = await lookWith(['pg01', 'pg02', '!witness9']);
      assert.deepEqual(
        [listed(status), status.verdict.failover.code],
        [['etcd-member-down witness9'], 'failover-blocked'],
      );
    });

    it('a silent majority is not known to be down while etcd and its hosts answer', async () => {
      const status = await lookWith(['pg01', '!pg02', '!pg03']);
      assert.deepEqual(
        [status.verdict.level, status.verdict.failover.code, status.findings.map(({ code }) => code)],
        ['unknown', 'failover-in-doubt', ['voters-unanswered']],
      );
    });

    it("a silent voter on the primary's host is a problem too, but not for a failover", async () => {
      const status = await lookWith(['!pg01', 'pg02', 'pg03']);
      assert.deepEqual(
        [listed(status), status.verdict.failover.code],
        [['etcd-member-down pg01'], 'failover-works'],
      );
    });

    it("too few voters are a problem if the primary's host has one, with any cluster manager", async () => {
      assert.deepEqual(listed(await lookWith(['pg01'])), ['etcd-majority']);
      assert.deepEqual(listed(await lookWith(['pg01', 'pg02'], {})), ['etcd-majority']);
    });

    it('too few voters on other hosts are a note in a native cluster', async () => {
      const status = await lookWith(['pg02']);
      assert.deepEqual([isWell(status), listed(status, 'note')], [true, ['etcd-majority']]);
      assert.deepEqual((await lookWith(['etcd9'], {})).notes, []);
    });

    it('says so if it cannot ask the voters', async () => {
      assert.deepEqual(listed(await lookWith(undefined), 'note'), ['not-checked']);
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
    for (const name of names) nodes[name] = inspectionOf(name, { manager });
    const entitle = (...who: readonly string[]): void =>
      entitlements.put({
        ...{ system: '7', counter: 1, primary: 'pg01', timeline: 4, claim: undefined, highest: 4 },
        entitled: new Map(who.map((name) => [name, 1n])),
      });
    try {
      entitle('pg02', 'pg01');
      assert.ok(listed(await look()).includes('nobody-entitled'));
      entitle('pg02', 'pg01', 'pg03');
      assert.ok(!listed(await look()).includes('nobody-entitled'));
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

  it('has the verdict and the codes in JSON', async () => {
    const members = healthyTopology().members.map((one) => ({ ...one, online: one.name !== 'pg03' }));
    nodes['pg01'] = inspectionOf('pg01', {
      manager: { topology: { ...healthyTopology(), members, provenRoutes: true }, obstacles: [], moves: [] },
    });
    nodes['pg03'] = new PgcmError('unavailable', 'no connection');
    const { verdict, findings } = statusRecord.parse(Buffer.from(statusJson(await look())), 'status');
    assert.deepEqual(
      findings.map(({ code, hosts, values }) => [code, hosts, values]),
      [
        ['member-unreported', ['pg03'], { isSpare: true }],
        ['inspection-unanswered', ['pg03'], { endpoint: 'pg03:8080' }],
      ],
    );
    assert.deepEqual(
      [verdict.level, verdict.cause?.values, verdict.cause?.hosts, verdict.writes.level, verdict.causes],
      [
        'problem',
        { kind: 'member-down', code: 'member-unreported' },
        ['pg03'],
        'well',
        [{ findings: [0], consequences: [1] }],
      ],
    );
  });

  it('takes route.since from the switchover history if etcd has no list of members', async () => {
    publishNoTopology();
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
  beforeEach(resetCluster);

  beforeEach(() => {
    const unsupported = new PgcmError('unsupported', 'Inspect: 12 UNIMPLEMENTED');
    for (const name of names) nodes[name] = unsupported;
  });

  it('no member is shown as offline, and the status advises an upgrade', async () => {
    const status = await look();
    assert.deepEqual(status.wrong, []);
    assert.deepEqual(
      withCode(status, 'inspection-unsupported').flatMap(({ hosts }) => hosts),
      names,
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
  beforeEach(resetCluster);

  const cases: readonly (readonly [string, () => void, string])[] = [
    ['a missing route', () => routes.remove(), 'no-route'],
    ['a route that is not a valid address', () => routes.putBad('"x" is no address'), 'no-route'],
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
      'wrong-route',
    ],
    [
      'two servers that take writes',
      () => (nodes['pg02'] = inspectionOf('pg01', { node: 'pg02' })),
      'two-writers',
    ],
    [
      'an obstacle to a switchover',
      () => {
        const obstacle = finding('ban', '', 'cli-ban-x on pg02', 'crm_resource --clear');
        const manager = { topology: healthyTopology(), obstacles: [obstacle], moves: [] };
        for (const name of names) nodes[name] = inspectionOf(name, { manager });
      },
      'ban',
    ],
    [
      'a leftover request to move the primary',
      () => {
        nodes['pg01'] = inspectionOf('pg01', {
          manager: { topology: healthyTopology(), obstacles: [], moves: ['run-0'] },
        });
      },
      'leftover-move',
    ],
    ['a leftover pause request', () => requests.put(request), 'leftover-request'],
    [
      'a proxy that is still paused for a switchover that has ended',
      () => proxies.put(proxyOf('app01', { pause: { kind: 'paused', request: 'run-0' } })),
      'leftover-pause app01',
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
      'stale-proxy app01',
    ],
    [
      'a proxy that finds no primary and holds its clients',
      () => proxies.put(proxyOf('app01', { hold: { kind: 'held', why: 'nothing listens at 10.77.0.11' } })),
      'clients-held app01',
    ],
    [
      'a proxy whose clients get errors because no primary appeared within hold-timeout',
      () => proxies.put(proxyOf('app01', { hold: { kind: 'over', why: 'nothing listens at 10.77.0.11' } })),
      'clients-held app01',
    ],
    [
      "a proxy's error",
      () => proxies.put(proxyOf('app01', { error: 'the template is gone' })),
      'stale-proxy app01',
    ],
    [
      'a proxy that could not pause',
      () =>
        proxies.put(proxyOf('app01', { pause: { kind: 'failed', request: 'run-0', error: 'it is busy' } })),
      'pause-failed app01',
    ],
    ['a proxy that vanished', () => proxies.remove('app01'), 'vanished-proxy app01'],
  ];
  for (const [what, break_, expected] of cases) {
    it(`reports ${what}`, async () => {
      break_();
      const status = await look();
      assert.deepEqual([listed(status), status.unknown], [[expected], []]);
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
      assert.deepEqual(listed(status), ['clients-held app01']);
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
    const obstacles = [finding('ban', 'pg02', 'bad\u001b[31m\nthing', 'see the log')];
    nodes['pg01'] = inspectionOf('pg01', { manager: { topology: healthyTopology(), obstacles, moves: [] } });
    assert.match(statusText(await look()), /\nWrong\n {2}pg02: bad \[31m thing\n {4}Next: see the log\n/);
  });
});

describe('the section "Not known" of the status', () => {
  beforeEach(resetCluster);

  it('includes a node that does not answer in time', async () => {
    nodes['pg02'] = new PgcmError('unavailable', 'pg02:8080: connection refused');
    nodes['pg03'] = 'hangs';
    const status = await look();
    assert.deepEqual(listed(status, 'unknown'), ['no-answer pg02', 'no-answer pg03']);
    assert.deepEqual(status.findings[0]?.values['error'], foreign('pg02:8080: connection refused'));
    assert.deepEqual([isWell(status), status.members.length], [false, 3]);
  });

  it('lists all failed etcd reads in one entry if etcd is down', async () => {
    const failure = new PgcmError('unavailable', 'etcd: no member answers');
    for (const store of [routes, lock, requests, proxies, history]) store.failure = failure;
    const status = await look();
    assert.deepEqual(
      status.findings.map(({ code, values }) => [code, values['reads'], values['error']]),
      [
        [
          'etcd-reads-failed',
          ['route', 'proxies', 'seen', 'history', 'lock', 'request'],
          foreign(failure.message),
        ],
      ],
    );
    assert.equal(status.vanished.length, 0);
    const text = statusText(status);
    assert.match(text, /^Route {5}not known$/m);
    assert.match(text, /^Clients {3}not known$/m);
    assert.match(text, /^pg01 /m);
    assert.match(text, /\nNot known\n.*\n {4}Next: /);
    assert.equal(status.verdict.level, 'unknown');
  });

  it('shows an unreadable lock as "not known" instead of "free"', async () => {
    lock.failure = new PgcmError('unavailable', 'etcd: no member answers');
    assert.match(statusText(await look()), /^Lock {6}not known$/m);
  });

  it('includes the errors that a node hit while inspecting itself', async () => {
    nodes['pg03'] = inspectionOf('pg03', { problems: ['pacemaker: crm_mon: not found'], manager: undefined });
    const [{ hosts, values } = assert.fail()] = withCode(await look(), 'inspection-incomplete');
    assert.deepEqual([hosts, (values['why'] as Problem).text], [['pg03'], 'pacemaker: crm_mon: not found']);
  });

  it('is not printed if SIGINT arrives before the nodes answer: the whole command fails instead', async () => {
    for (const name of names) nodes[name] = 'hangs';
    await assert.rejects(look(AbortSignal.abort(new PgcmError('aborted', 'SIGINT'))), /SIGINT/);
  });
});

describe('the switchover history', () => {
  beforeEach(resetCluster);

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

describe('hosts that were only paused', () => {
  beforeEach(resetCluster);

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
    assert.deepEqual(listed(await look(never, { entries: Promise.resolve(entries) }), 'note'), [
      'needless-failovers',
    ]);
  });

  it('get a limit that would have avoided the first failover', () => {
    const advice = (entries: readonly JournalEntry[], silence: number): unknown =>
      pausedHostFindings(entries, now, silence).map(({ values }) => values);
    assert.deepEqual(advice([...last, ...last], 500), [
      { pauses: [{ member: 'pg01', span: 3_000 }], advised: 5_000 },
    ]);
    assert.deepEqual(advice(paused('pg02', 5, 5_400), 5_000), [
      { pauses: [{ member: 'pg02', span: 5_400 }], advised: 10_000 },
    ]);
  });

  it('get none after a day, for a long outage, or with a sufficient limit', () => {
    for (const entries of [[], paused('pg02', 1_441, 3_000), paused('pg02', 60, 300_000)])
      assert.deepEqual(pausedHostFindings(entries, now), []);
    assert.deepEqual(pausedHostFindings(several, now, 10_000), []);
  });
});
