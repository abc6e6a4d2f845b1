import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { statusFindings } from '../../src/checks/findings/all.js';
import type { Finding } from '../../src/domain/checks/finding.js';
import type { OpenTransaction } from '../../src/domain/checks/inspection.js';
import { foreign } from '../../src/domain/problems/problem.js';
import type { ProxyState } from '../../src/domain/cluster/switchover.js';
import { describeDryRun, dryRun } from '../../src/operations/switchover/dry-run.js';
import { switchoverSteps } from '../../src/operations/switchover/switchover.js';
import { healthyFacts } from '../fakes/facts.js';
import { proxyOf } from '../fakes/proxies.js';
import { assertHas, run } from '../fakes/switchover-run.js';
import { fail, FakeCluster } from '../fakes/switchover.js';
import { eventually, stays } from '../support/eventually.js';
import { assertFound, type Expected } from '../support/found.js';
import { useVirtualTime } from '../support/virtual-time.js';
import { Statement } from '../../src/domain/checks/statements.js';

useVirtualTime();

const SESSION = 4711;

function assertNotice(all: readonly Finding[], expected: Expected): void {
  assertFound(all, expected);
  assert.equal(all[0]?.weight, 'notice');
}

/** A transaction that grows older, as a real one does. */
function transaction(age: number, pid = SESSION): OpenTransaction {
  const began = performance.now() - age;
  return {
    ...{
      pid,
      user: 'app',
      database: 'shop',
      application: 'pg_dump',
      address: '',
      state: 'active',
      query: new Statement('COPY'),
    },
    get age() {
      return performance.now() - began;
    },
  };
}

async function clusterWith(parts: Partial<ProxyState>): Promise<FakeCluster> {
  const cluster = new FakeCluster();
  const [proxy = assert.fail()] = (await cluster.proxies.list()).proxies;
  cluster.proxies.put({ ...proxy, ...parts });
  return cluster;
}

const withSessions = (): Promise<FakeCluster> =>
  clusterWith({ backends: { pooled: [7], sessions: [SESSION, 4712] } });
const closings = ({ requests }: FakeCluster): number =>
  requests.written.filter((one) => one.closeSessions).length;

describe('a switchover with clients on the session endpoint', () => {
  it('closes the sessions once, after the pause and before the move', async () => {
    const cluster = await withSessions();
    const report = await run(cluster);
    assert.equal(report.status, 0, report.message);
    const deeds = cluster.deeds.filter((deed) => /^(pause app01|close|migrate)/.test(deed));
    assert.deepEqual(deeds, ['pause app01', 'close app01', 'migrate via pg01']);
  });

  it('lets the primary end the idle sessions, and asks the proxies only for the others', async () => {
    const [idle, mixed] = [await withSessions(), await withSessions()];
    [idle.idleSessions, mixed.idleSessions] = [[SESSION, 4712], [SESSION]];
    assert.deepEqual([(await run(idle)).status, (await run(mixed)).status], [0, 0]);
    const deeds = (cluster: FakeCluster): readonly string[] =>
      cluster.deeds.filter((deed) => /^(pause app01|end sessions|close|migrate)/.test(deed));
    assert.deepEqual(deeds(idle), ['pause app01', 'end sessions pg01', 'migrate via pg01']);
    assert.deepEqual(deeds(mixed), ['pause app01', 'end sessions pg01', 'close app01', 'migrate via pg01']);
  });

  it('leaves all sessions to the proxies if the primary runs an earlier release', async () => {
    const cluster = await withSessions();
    cluster.idleSessions = [SESSION, 4712];
    cluster.faults.set('end sessions', fail('unsupported', 'no such call'));
    assert.equal((await run(cluster)).status, 0);
    assert.equal(closings(cluster), 1);
  });

  it('asks for nothing more if there are no sessions, and closes none if the pause fails', async () => {
    const [without, failing] = [new FakeCluster(), await withSessions()];
    failing.proxyAnswer = 'failed';
    assert.deepEqual([(await run(without)).status, (await run(failing)).status], [0, 4]);
    assert.deepEqual([closings(without), closings(failing)], [0, 0]);
    assert.doesNotMatch([...without.deeds, ...failing.deeds].join(), /end sessions/);
  });

  it('moves the primary only when a young transaction has ended', async () => {
    const cluster = await withSessions();
    cluster.transactions = [transaction(0)];
    const running = run(cluster, cluster.context({ force: true, pauseTimeout: 20_000, pauseExpiry: 60_000 }));
    await eventually(() => closings(cluster) === 1);
    await stays(() => !cluster.constraint && cluster.primary === 'pg01', 300);
    cluster.transactions = [];
    const { status, findings } = await running;
    assert.deepEqual([status, findings.filter(({ kind }) => kind === 'session-aborted')], [0, []]);
  });

  for (const [age, force] of [
    [3_600_000, false],
    [0, true],
  ] as const) {
    it(`is not prevented by a transaction of ${age} ms that never ends, and reports it as aborted`, async () => {
      const cluster = await withSessions();
      cluster.transactions = [transaction(age)];
      const { status, findings } = await run(cluster, cluster.context({ force, quietTimeout: 200 }));
      assert.equal(status, 0);
      assertHas(findings, { code: 'session-aborted', pid: 4711, work: 'dump' });
    });
  }

  it('is still refused because of an old transaction of another client', async () => {
    const cluster = await withSessions();
    cluster.transactions = [transaction(3_600_000, 7)];
    assert.equal((await run(cluster)).status, 3);
  });

  it('is not prevented by a proxy that does not confirm the closing, or by a broken endpoint', async () => {
    const cluster = await clusterWith({
      backends: { pooled: [], sessions: [SESSION] },
      endpoints: [{ name: 'read-only', error: 'down' }],
    });
    cluster.closesSessions = false;
    cluster.transactions = [transaction(3_600_000)];
    const { status, findings } = await run(cluster, cluster.context({ quietTimeout: 200 }));
    assert.equal(status, 0);
    assert.equal(findings.filter(({ kind }) => kind === 'session-aborted').length, 1);
  });

  it('says in the dry run how many sessions it closes', async () => {
    const cluster = await withSessions();
    const plan = await dryRun(cluster.context(), switchoverSteps, new AbortController().signal);
    const closing = plan.findings.filter(({ kind }) => kind === 'sessions');
    assertNotice(closing, ['switchover-closes-sessions', ['app01'], { sessions: 2, proxies: ['app01'] }]);
    const text = describeDryRun(plan);
    assert.match(text, /pause: .*then close 2 sessions/);
    assert.ok(text.includes(`notice: ${closing[0]?.text}`), text);
  });
});

describe('pgcm status about the ways to connect', () => {
  const found = async (cluster: FakeCluster, wanted: string): Promise<readonly Finding[]> =>
    statusFindings((await healthyFacts(cluster)).facts, () => true).filter(({ kind }) => kind === wanted);

  it('names a session endpoint that refuses further clients, and its limit', async () => {
    const cluster = await clusterWith({ endpoints: [{ name: 'session', error: '', fullAt: 50 }] });
    assertFound(await found(cluster, 'endpoint-full'), [
      'endpoint-at-limit',
      ['app01'],
      { endpoint: 'session', limit: 50 },
    ]);
  });

  it('names an address for clients that its host lacks', async () => {
    const listen = [
      { address: '10.0.0.4', isAbsent: false },
      { address: '172.17.0.11', isAbsent: true },
    ];
    assertNotice(await found(await clusterWith({ listen }), 'absent-address'), [
      'listens-on-absent-address',
      ['app01'],
      { listening: [{ proxy: 'app01', address: '172.17.0.11' }] },
    ]);
  });

  it('names a database host that lacks the health checks of the others, unless that was chosen', async () => {
    const noted = async (hosts: Readonly<Record<string, string>>): Promise<readonly Finding[]> => {
      const cluster = new FakeCluster();
      for (const [id, address] of Object.entries(hosts))
        cluster.proxies.put({
          ...proxyOf(id),
          listen: address === '' ? undefined : [{ address, isAbsent: false }],
        });
      return found(cluster, 'no-health-checks');
    };
    assertNotice(await noted({ pg01: '*', pg02: '', pg03: 'localhost' }), [
      'health-checks-missing',
      ['pg02'],
      { open: ['pg01'], unset: ['pg02'] },
    ]);
    assertFound(await noted({ app01: '*', pg01: 'localhost', pg02: '' }));
  });

  it('names a PgBouncer that cannot pool prepared statements', async () => {
    assertNotice(await found(await clusterWith({ preparesStatements: false }), 'prepared-statements'), [
      'cannot-pool-prepared',
      ['app01'],
      { proxies: ['app01'] },
    ]);
    assert.deepEqual(await found(new FakeCluster(), 'prepared-statements'), []);
  });

  it('says why a proxy cannot set its packet rule', async () => {
    assertNotice(await found(await clusterWith({ packetRuleError: 'nft is missing' }), 'no-packet-rule'), [
      'cannot-delay-packets',
      ['app01'],
      { proxies: ['app01'], error: foreign('nft is missing') },
    ]);
    assert.deepEqual(await found(new FakeCluster(), 'no-packet-rule'), []);
  });

  it('reports an endpoint that does not work as a problem', async () => {
    const endpoints = [
      { name: 'session', error: 'no socket' },
      { name: 'read-only', error: '' },
    ];
    const all = await found(await clusterWith({ endpoints }), 'endpoint-broken');
    assertFound(all, ['endpoint-fails', ['app01'], { endpoint: 'session', error: foreign('no socket') }]);
    assert.equal(all[0]?.weight, 'forbids');
  });
});
