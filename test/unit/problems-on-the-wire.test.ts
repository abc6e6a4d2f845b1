import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { afterEach, describe, it } from 'node:test';
import { z } from 'zod';
import type { Etcd } from '../../src/adapters/etcd/client/client.js';
import type { ReadOptions } from '../../src/adapters/etcd/client/watch.js';
import { EtcdProxyRegistry, proxyState } from '../../src/adapters/etcd/stores/cluster/proxy-registry.js';
import { keys } from '../../src/adapters/etcd/stores/keys.js';
import { sealTextsWith } from '../../src/adapters/etcd/stores/stored-texts.js';
import { switchoverReport } from '../../src/adapters/etcd/stores/switchover/history-store.js';
import type { ApiCaller } from '../../src/adapters/grpc/access.js';
import { forecastResponse } from '../../src/adapters/grpc/inspection.js';
import { failoverService } from '../../src/adapters/grpc/proto.js';
import { shownTo } from '../../src/adapters/grpc/statements.js';
import { awayAmong } from '../../src/domain/checks/away.js';
import type { Finding } from '../../src/domain/checks/finding.js';
import { Statement } from '../../src/domain/checks/statements.js';
import { UNCODED } from '../../src/domain/problems/problem.js';
import { clientFinding } from '../../src/domain/problems/switchover/clients.js';
import { reportOf } from '../fakes/history.js';
import { FakeLog } from '../fakes/log.js';
import { awayObstacle } from '../fakes/node.js';
import { proxyOf } from '../fakes/proxies.js';

function received(message: unknown): readonly Finding[] {
  const method = failoverService()['forecast_move'] ?? assert.fail();
  return z.decode(forecastResponse, method.responseDeserialize(method.responseSerialize(message)) as never)
    .findings;
}

const sentTo = (may: ApiCaller['may'], found: Finding): Finding | undefined =>
  received(shownTo(may, z.encode(forecastResponse, { findings: [found] })))[0];

describe('an obstacle in the failover API', () => {
  it('keeps its code, its hosts and its values', () => {
    assert.deepEqual(sentTo('read', awayObstacle('db.east')), awayObstacle('db.east'));
  });

  it("has another program's words only for a caller that may do everything", () => {
    const found = { ...awayObstacle('pg03'), text: 'failed: secret', publicText: 'failed' };
    assert.deepEqual(sentTo('everything', found), found);
    assert.deepEqual(sentTo('read', found), { ...found, text: 'failed' });
  });

  it('gets its host from the sentence of 0.6.0', () => {
    const found = received({
      findings: [
        { kind: 'standby-down', text: 'pg03 is offline: Pacemaker runs no resources on this node' },
        { kind: 'maintenance', text: 'db.east is in maintenance mode' },
        { kind: 'maintenance', text: 'pg02 is in standby mode, but PostgreSQL still runs there' },
        { kind: 'maintenance', text: 'the cluster is in maintenance mode' },
        { kind: 'maintenance', text: 'msPostgresql is unmanaged: Pacemaker does not move it' },
        { kind: 'maintenance', text: 'Patroni is paused' },
      ],
    });
    assert.deepEqual(
      found.map(({ hosts }) => hosts),
      [['pg03'], ['db.east'], ['pg02'], [], [], []],
    );
    assert.deepEqual([awayAmong(found, 'pg03')?.code, awayAmong(found, 'pg02')], [UNCODED, undefined]);
  });
});

describe("a proxy's record", () => {
  it('has the abilities that a switchover of 0.6.0 asks for', () => {
    const stored = JSON.parse(proxyState.stored(proxyOf('app01'))) as Record<string, unknown>;
    for (const name of ['repeats_pauses', 'knows_outage', 'knows_source_names'])
      assert.equal(stored[name], true, name);
  });

  it('says that PgBouncer is gone, also if 0.6.0 has written it', async () => {
    const kvs = [
      proxyOf('new', { error: 'no socket', errorCode: 'bouncer-gone' }),
      proxyOf('old', { error: 'ENOENT; check that this PgBouncer runs, and that it uses' }),
      proxyOf('other', { error: 'the template is missing' }),
    ].map((one) => ({
      key: keys.proxies + one.id,
      modRevision: 1n,
      value: Buffer.from(proxyState.stored(one)),
    }));
    const etcd = { read: () => Promise.resolve({ kvs }) } as unknown as Etcd;
    const { proxies } = await new EtcdProxyRegistry(etcd, {} as ReadOptions, new FakeLog()).list(
      new AbortController().signal,
    );
    assert.deepEqual(
      proxies.map(({ errorCode }) => errorCode),
      ['bouncer-gone', 'bouncer-gone', undefined],
    );
  });
});

describe('a stored report', () => {
  afterEach(() => sealTextsWith([]));

  it('loses a statement because of its type, whatever the sentence around it is', () => {
    const open = { pid: 7, user: '', database: '', application: '', address: '', age: 1, state: 'active' };
    const found = clientFinding('blocker-awaited', 'pg01', { ...open, query: new Statement('secret') });
    const report = reportOf('run', {
      findings: [{ ...found, text: 'runs secret', publicText: 'runs' }],
      refusedBy: [0],
    });
    for (const known of [[], [randomBytes(32)]]) {
      sealTextsWith(known);
      const read = switchoverReport.parse(Buffer.from(switchoverReport.stored(report)), 'key');
      assert.doesNotMatch(JSON.stringify(read), /secret/);
      assert.deepEqual([read.refusedBy, read.findings[0]?.values['pid']], [[0], 7]);
    }
  });
});
