import assert from 'node:assert/strict';
import { beforeEach, describe, it } from 'node:test';
import type { Coordination } from '../../src/domain/cluster/coordination.js';
import type { HostAnswer } from '../../src/domain/cluster/host-probe.js';
import type { WalSender } from '../../src/domain/checks/inspection.js';
import type { NodeApi } from '../../src/domain/cluster/node-api.js';
import type { SwitchoverReport } from '../../src/domain/cluster/switchover.js';
import type { SwitchoverContext } from '../../src/operations/switchover/context.js';
import { proxyOf } from '../fakes/proxies.js';
import { leftovers, nothing, run } from '../fakes/switchover-run.js';
import { fail, FakeCluster, hang } from '../fakes/switchover.js';
import { useVirtualTime } from '../support/virtual-time.js';
import { awayObstacle } from '../fakes/node.js';
import { nodeFinding } from '../../src/domain/problems/switchover/nodes.js';

useVirtualTime();

describe('a switchover from pg01 to pg02 while a member is down', () => {
  let cluster: FakeCluster;
  let hosts: Map<string, HostAnswer>;
  let manager: string;
  let reports: Coordination['reports'];
  beforeEach(() => {
    [cluster, hosts, manager, reports] = [new FakeCluster(), new Map<string, HostAnswer>(), 'native', []];
  });

  const withManager = (api: NodeApi): NodeApi => ({
    ...api,
    async healthCheck(timeout, signal) {
      const health = await api.healthCheck(timeout, signal);
      return { ...health, parts: [{ part: manager, healthy: true, message: '' }, ...health.parts] };
    },
  });

  function failover(options: Partial<SwitchoverContext['options']> = {}): Promise<SwitchoverReport> {
    const context = cluster.context(options);
    const members = cluster.names.map((name) => {
      const address = cluster.addressOf(name);
      return { name, address, host: name, port: 5432, api: `${address}:8080` };
    });
    return run(cluster, {
      ...context,
      apis: context.apis.map(withManager),
      coordination: { read: () => Promise.resolve({ members, reports, moves: [], maintenance: false }) },
      probeHost: ({ host }) => Promise.resolve(hosts.get(host) ?? 'answers'),
    });
  }

  function apiIsDown(name: string, host: HostAnswer, fault = fail('unavailable', 'no connection')): void {
    hosts.set(cluster.addressOf(name), host);
    for (const call of ['health', 'inspect']) cluster.faults.set(`${call} ${name}`, fault);
  }

  /** Changes what the primary knows about pg03. By default, pg03 is not connected. */
  function senderOfThird(change: (sender: WalSender) => WalSender[] = () => []): void {
    cluster.inspections.set('pg01', ({ postgres, ...found }) => ({
      ...found,
      postgres: postgres && {
        ...postgres,
        senders: postgres.senders.flatMap((one) => (one.name === 'pg03' ? change(one) : one)),
      },
    }));
  }

  const found = ({ findings }: SwitchoverReport): readonly string[] =>
    findings.map(({ weight, kind, subject }) => `${weight} ${kind} ${subject}`);

  it('with Pacemaker, does without a dead host only if Pacemaker reports it as away', async () => {
    manager = 'pacemaker';
    apiIsDown('pg03', 'silent');
    senderOfThird();
    assert.equal((await failover()).status, 3);
    const withoutSender = cluster.inspections.get('pg01') ?? assert.fail();
    const obstacles = [awayObstacle('pg03')];
    cluster.inspections.set('pg01', (one) => ({
      ...withoutSender(one),
      manager: one.manager && { ...one.manager, obstacles },
    }));
    const report = await failover();
    assert.equal(report.status, 0, report.message);
    assert.equal(report.findings.find(({ kind }) => kind === 'host-down')?.values['isNative'], false);
  });

  it('waits neither for a dead host nor for its proxy, which is still registered', async () => {
    apiIsDown('pg03', 'silent');
    for (const call of ['health', 'inspect', 'probe']) cluster.faults.set(`${call} pg03`, hang);
    senderOfThird();
    cluster.deaf.add('third');
    cluster.proxies.put(proxyOf('third', { host: 'pg03.example.com' }));
    const report = await failover({ healthCheckTimeout: 3_600_000 });
    assert.equal(report.status, 0, report.message);
    assert.deepEqual(found(report), ['notice host-down pg03']);
    assert.deepEqual(leftovers(cluster), nothing);
  });

  it('waits until the primary has ended the walsender of the dead host', async () => {
    apiIsDown('pg03', 'silent');
    let looks = 0;
    senderOfThird((sender) => ((looks += 1) === 1 ? [{ ...sender, stale: 'no reply' }] : []));
    const { status, message } = await failover();
    assert.equal(status, 0, message);
  });

  it('waits for the registrations of a dead host to expire if its proxy has an unknown name', async () => {
    apiIsDown('pg03', 'silent');
    const report = { name: 'pg03', state: 'standby', streams: true, position: 0n, doing: '' };
    reports = [{ ...report, primaryOf: 0, record: 1, asks: 0, answers: 0 }];
    let looks = 0;
    senderOfThird(() => {
      if ((looks += 1) === 2) reports = [];
      return [];
    });
    const { status, message } = await failover();
    assert.equal(status, 0, message);
    const { text } = nodeFinding('host-just-lost', 'pg03', { endpoint: 'pg03:8080' });
    assert.ok(cluster.log.of('check.waiting').some(({ msg }) => msg?.includes(text)));
  });

  it('pauses the proxy of a host whose supervise is down', async () => {
    apiIsDown('pg03', 'refuses');
    cluster.join('pg03');
    const report = await failover();
    assert.equal(report.status, 0, report.message);
    assert.deepEqual(found(report), ['notice supervise-down pg03']);
    assert.ok(cluster.deeds.includes('pause pg03'));
  });

  for (const host of ['refuses', 'silent'] as const) {
    it(`needs --force if the host lives, and nobody can pause its PgBouncer (probe: ${host})`, async () => {
      apiIsDown('pg03', host);
      const report = await failover();
      assert.deepEqual([report.status, found(report)], [3, ['overridable unreachable pg03']]);
      assert.equal((await failover({ force: true })).status, 0);
    });
  }

  it('goes ahead if only PostgreSQL is down, and pauses the clients of that host', async () => {
    cluster.illness.set('pg03', { part: 'postgres', healthy: false, message: 'ENOENT' });
    senderOfThird();
    const report = await failover();
    assert.deepEqual([report.status, found(report)], [0, ['notice standby-down pg03']]);
    assert.ok(cluster.deeds.includes('pause pg03'));
  });

  it('refuses if the API is up but rejects this command', async () => {
    apiIsDown('pg03', 'answers', fail('unauthenticated', 'the token is wrong'));
    assert.equal((await failover({ force: true })).status, 3);
  });

  it('refuses if the primary is the one that is down', async () => {
    apiIsDown('pg01', 'silent');
    assert.equal((await failover({ force: true })).status, 3);
  });

  it('refuses if the target is the one that is down', async () => {
    apiIsDown('pg02', 'refuses');
    assert.equal((await failover({ force: true })).status, 3);
    assert.equal(cluster.primary, 'pg01');
  });

  it('refuses with another cluster manager', async () => {
    manager = 'pacemaker';
    apiIsDown('pg03', 'silent', fail('timed-out', 'no answer'));
    senderOfThird();
    assert.equal((await failover({ force: true })).status, 3);
  });
});
