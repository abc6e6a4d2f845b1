import assert from 'node:assert/strict';
import { createServer } from 'node:net';
import { after, before, describe, it } from 'node:test';
import * as grpc from '@grpc/grpc-js';
import { loadSync } from '@grpc/proto-loader';
import { parseAddress } from '../../src/domain/address.js';
import type { CachedRelation, Preparation } from '../../src/domain/cluster/preparation.js';
import { hasCode, PgcmError } from '../../src/domain/errors.js';
import { events } from '../../src/domain/events.js';
import { nodeApi } from '../../src/adapters/grpc/client.js';
import { packageFile } from '../../src/util/files/package-root.js';
import { checkupWith, slotWith } from '../fakes/checkup.js';
import { FakeNode, inspection, mandate } from '../fakes/node.js';
import { eventually } from '../support/eventually.js';
import { serve, type Served } from './api-server.js';
import { notice } from '../support/made-up-findings.js';
import type { FindingKind } from '../../src/domain/checks/finding-kinds.js';

const never = new AbortController().signal;

describe('the failover API', () => {
  const node = new FakeNode();
  let served: Served;
  before(async () => {
    served = await serve(node, '127.0.0.1:0');
  });
  after(() => served.stop());

  // A mandate is the request field that identifies the calling switchover. It holds the switchover's id, and the etcd
  // revision of the switchover's lock. An inspection is the response to `inspect()`: the state of the cluster manager,
  // PostgreSQL and PgBouncer on one node.
  it('transmits the arguments and the mandate of each call, with durations exact to the millisecond', async () => {
    const api = nodeApi(served.endpoint);
    try {
      assert.deepEqual(await api.healthCheck(2_000, never), await node.healthCheck());
      await api.pause({ timeout: 250, expiry: 1_500 }, mandate, never);
      assert.deepEqual(node.calls.at(-1), ['pause', { timeout: 250, expiry: 1_500 }, mandate]);
      await api.pause({ timeout: 1_000, expiry: 'never' }, undefined, never);
      assert.deepEqual(node.calls.at(-1), ['pause', { timeout: 1_000, expiry: 3_600_000 }, undefined]);
      await api.pause({ timeout: 1_000, expiry: 86_400_000 }, undefined, never);
      assert.deepEqual(node.calls.at(-1), ['pause', { timeout: 1_000, expiry: 3_600_000 }, undefined]);
      await api.resume(parseAddress('10.77.0.12'), 700, mandate, never);
      assert.deepEqual(node.calls.at(-1), ['resume', '10.77.0.12', 700, mandate]);
      const target = { name: 'pg02', address: '10.77.0.12' };
      assert.deepEqual(await api.migrate('pg02', mandate, 2_000, never), target);
      assert.deepEqual(node.calls.at(-1), ['migrate', 'pg02', mandate]);
      assert.deepEqual(await api.migrate(undefined, undefined, 2_000, never), target);
      assert.deepEqual(node.calls.at(-1), ['migrate', undefined, undefined]);
      await api.unmigrate(mandate, 2_000, never);
      assert.deepEqual(node.calls.at(-1), ['unmigrate', mandate]);
      assert.deepEqual(await api.probe(700, 2_000, never), await node.probe(700));
      assert.deepEqual(node.waits, [700, 700]);
      await api.checkpoint(mandate, 2_000, never);
      assert.deepEqual(node.calls.at(-1), ['checkpoint', mandate]);
      assert.deepEqual(await api.terminate({ olderThan: 30_000 }, mandate, 2_000, never), node.ended);
      assert.deepEqual(node.calls.at(-1), ['terminate', { olderThan: 30_000 }, mandate]);
      const sessions = { pids: [7, 8], idleFor: 10, timeout: 40 };
      assert.deepEqual(await api.endSessions(sessions, mandate, never), [8]);
      assert.deepEqual(node.calls.at(-1), ['endSessions', sessions, mandate]);
    } finally {
      api.close();
    }
  });

  it('transmits a list of cached pages that is larger than one request may be', async () => {
    const cached = Array.from({ length: 2_000 }, (_, n) => ({
      ...{ tablespace: 2 ** 31, database: 2 ** 31, node: 2 ** 31 + n },
      parts: Array.from({ length: n === 0 ? 8_000 : 1 }, (__, part) => 2 ** 24 + part),
    }));
    const loaded: CachedRelation[] = [];
    const prepareMove = (work: Preparation): Promise<readonly CachedRelation[]> => {
      loaded.push(...work.cached);
      return Promise.resolve(work.task === 'list-cache' ? cached : []);
    };
    Object.assign(node, { prepareMove });
    const api = nodeApi(served.endpoint);
    try {
      const listed = await api.prepareMove?.({ task: 'list-cache', cached: [] }, mandate, 30_000, never);
      await api.prepareMove?.({ task: 'load-cache', cached: listed ?? [] }, mandate, 30_000, never);
    } finally {
      api.close();
    }
    const partsOf = (one: CachedRelation): readonly string[] =>
      one.parts.map((part) => `${one.node} ${part}`);
    assert.deepEqual(loaded.flatMap(partsOf), cached.flatMap(partsOf));
  });

  it('finds in the health of a node that its PostgreSQL is stopped', async () => {
    const messages = [
      'connect ENOENT /run/postgresql/.s.PGSQL.5432',
      'connect ECONNREFUSED 127.0.0.1:5432',
      'role "pgcm" does not exist',
    ];
    const parts = messages.map((message) => ({ part: 'postgres', healthy: false, message }));
    const ill = await serve(
      { healthCheck: () => Promise.resolve({ healthy: false, node: 'pg01', parts }) },
      '127.0.0.1:0',
    );
    const api = nodeApi(ill.endpoint);
    try {
      const health = await api.healthCheck(30_000, never);
      assert.deepEqual(
        health.parts.map(({ isStopped }) => isStopped),
        [true, true, undefined],
      );
    } finally {
      api.close();
      await ill.stop();
    }
  });

  it('transmits a complete inspection, and an inspection in which almost everything is unknown', async () => {
    const api = nodeApi(served.endpoint);
    try {
      assert.deepEqual(await api.inspect(2_000, never), inspection());
      for (const primary of [
        { kind: 'none', why: 'pg01 is being demoted' },
        { kind: 'several', names: ['pg01', 'pg02'] },
      ] as const) {
        const { manager } = inspection();
        assert.ok(manager);
        node.found = { ...inspection(), manager: { ...manager, topology: { ...manager.topology, primary } } };
        assert.deepEqual((await api.inspect(2_000, never)).manager?.topology.primary, primary);
      }
      node.found = { ...inspection(), manager: undefined, postgres: undefined, bouncers: [], proxy: '' };
      assert.deepEqual(await api.inspect(2_000, never), node.found);
      assert.deepEqual(await api.unloggedTables(2_000, never), await node.unloggedTables());
    } finally {
      node.found = inspection();
      api.close();
    }
  });

  it('transmits the optional fields of an inspection', async () => {
    const { manager, postgres } = inspection();
    assert.ok(manager && postgres);
    const members = manager.topology.members.map((one) => ({ ...one, barred: 'it has the tag x' }));
    node.found = {
      ...inspection(),
      manager: {
        ...manager,
        topology: { ...manager.topology, members, asyncTargets: true },
        obstacles: [notice('any-word' as FindingKind, '', 'x')],
      },
      postgres: { ...postgres, withoutRole: 'no password', writtenLately: 2 ** 40 },
      members: ['pg01', 'pg02'],
      checkup: checkupWith(
        {
          configErrors: [{ file: '/a.conf', line: 3, message: 'syntax error', prevents: 'reload' }],
          pendingRestart: [{ name: 'max_connections', overridden: true }],
          settings: [{ name: 'work_mem', value: '8MB' }],
          replays: [{ name: 'pg02', address: '10.0.0.2', backlog: 2 ** 40, delay: 7 }],
          slots: [
            slotWith('capture', {
              logical: true,
              synced: true,
              copied: true,
              xminAge: 5,
              retained: 6,
              oversized: true,
            }),
          ],
          archive: { files: 1, age: 2, error: 'failed' },
          ...{ uncompared: ['a'], weakCommits: ['b'], denied: ['c'], commitsWait: 'd' },
          ...{ readOnly: true, replayPaused: true },
        },
        { spool: { files: 3, age: 4, error: undefined } },
      ),
    };
    const api = nodeApi(served.endpoint);
    try {
      assert.deepEqual(await api.inspect(2_000, never), node.found);
    } finally {
      node.found = inspection();
      api.close();
    }
  });

  it('a server that acts for several members routes each call to the member named in the call', async () => {
    const names = ['pg01', 'Knoten ä'];
    const nodes = new Map(names.map((name) => [name, new FakeNode()]));
    const own = new FakeNode();
    const speaker = await serve(
      { healthCheck: () => own.healthCheck(), on: (name) => nodes.get(name) ?? {} },
      '127.0.0.1:0',
    );
    const api = nodeApi(speaker.endpoint);
    try {
      await api.on?.('Knoten ä').checkpoint(mandate, 2_000, never);
      assert.deepEqual(
        names.map((name) => nodes.get(name)?.calls.length),
        [0, 1],
      );
      await api.healthCheck(2_000, never);
      assert.equal(own.asked, 1);
      const unknown = api.on?.('pg09').checkpoint(mandate, 2_000, never);
      await assert.rejects(async () => unknown, /checkpoint: this program does not support this call/);
    } finally {
      api.close();
      await speaker.stop();
    }
  });

  it('a server that acts only for its own host refuses every call that names a member', async () => {
    const api = nodeApi(served.endpoint);
    try {
      const call = api.on?.('pg01').checkpoint(mandate, 2_000, never);
      await assert.rejects(async () => call, /handles requests only for its own host/);
    } finally {
      api.close();
    }
  });

  it('transmits every outcome of the call `rejoin`, which turns the old primary into a standby', async () => {
    const api = nodeApi(served.endpoint);
    const order = { primary: { name: 'pg02', address: parseAddress('10.77.0.12') }, timeout: 30_000 };
    try {
      for (const outcome of [
        { kind: 'streaming', already: true },
        { kind: 'streaming', already: false },
        { kind: 'refused', why: 'it has WAL of its own', commands: ['pg_rewind', 'crm_resource'] },
      ] as const) {
        node.rejoined = outcome;
        assert.deepEqual(await api.rejoin(order, mandate, never), outcome);
        assert.deepEqual(node.calls.at(-1), ['rejoin', order, mandate]);
      }
    } finally {
      api.close();
    }
  });

  it('transmits the flag `noRejoin` of a mandate', async () => {
    const api = nodeApi(served.endpoint);
    try {
      for (const one of [mandate, { ...mandate, noRejoin: true } as const]) {
        await api.checkpoint(one, 2_000, never);
        assert.deepEqual(node.calls.at(-1), ['checkpoint', one]);
      }
    } finally {
      api.close();
    }
  });

  it('preserves error codes, and uses the same gRPC statuses as the older tool pgsql-cluster-manager', async () => {
    const api = nodeApi(served.endpoint);
    const raw = rawClient(served.port);
    try {
      for (const [code, status] of [
        ['timed-out', grpc.status.DEADLINE_EXCEEDED],
        ['no-sync-standby', grpc.status.NOT_FOUND],
        ['refused', grpc.status.FAILED_PRECONDITION],
      ] as const) {
        node.failure = new PgcmError(code, `${code}: ünïcode and "quotes"`);
        await assert.rejects(
          api.unmigrate(undefined, 2_000, never),
          (error) => hasCode(error, code) && /ünïcode/.test(error.message),
        );
        assert.equal((await raw('unmigrate', {})).error?.code, status);
      }
    } finally {
      node.failure = undefined;
      api.close();
    }
  });

  it('the server survives an error message that is very long or is invalid Unicode', async () => {
    const api = nodeApi(served.endpoint);
    try {
      // The first text is half of a UTF-16 surrogate pair, which is invalid Unicode. The second text is too long, and
      // the server truncates it in the middle of the emoji's surrogate pair.
      for (const text of ['\ud83d', '€'.repeat(1_999) + '😀']) {
        node.failure = new PgcmError('refused', text);
        await assert.rejects(api.unmigrate(undefined, 2_000, never), (error) => hasCode(error, 'refused'));
      }
      node.failure = undefined;
      await api.unmigrate(undefined, 2_000, never);
    } finally {
      node.failure = undefined;
      api.close();
    }
  });

  it('accepts durations in whole seconds, and refuses a pause request without `expiry`', async () => {
    const raw = rawClient(served.port);
    const { response } = await raw('pause', { timeout: 1, expiry: 25 });
    assert.deepEqual(node.calls.at(-1), ['pause', { timeout: 1_000, expiry: 25_000 }, undefined]);
    const created = Number((response as Stamped).created_at.seconds);
    const expires = Number((response as Stamped).expires_at.seconds);
    assert.ok(
      Math.abs(created - Date.now() / 1_000) < 60,
      `created_at is ${created}, which is not the current time`,
    );
    assert.ok(expires - created >= 25 && expires - created <= 26);
    const before = node.calls.length;
    const refused = await raw('pause', { timeout: 1 });
    assert.equal(refused.error?.code, grpc.status.INVALID_ARGUMENT);
    assert.match(refused.error.details, /expiry is 0.*set `endless`/);
    assert.equal(node.calls.length, before, 'a pause without `expiry` must not reach the node');
  });

  it('caps every pause at one hour, even if the request sets `endless`', async () => {
    const raw = rawClient(served.port);
    for (const longest of [{ endless: true }, { expiry: 7_200 }]) {
      const { response } = await raw('pause', { timeout: 1, ...longest });
      assert.deepEqual(node.calls.at(-1), ['pause', { timeout: 1_000, expiry: 3_600_000 }, undefined]);
      const { created_at: created, expires_at: expires } = response as Stamped;
      assert.equal(Number(expires.seconds) - Number(created.seconds), 3_600);
    }
  });

  it('refuses invalid values', async () => {
    const raw = rawClient(served.port);
    for (const [rpc, request] of [
      ['pause', { timeout: -5, expiry: 25 }],
      ['pause', { timeout: 1, expiry: 2_000_000_000 }],
      ['resume', { address: 'x; rm -rf /' }],
      ['resume', { address: '0.0.0.0' }],
      ['unmigrate', { mandate: {} }],
      ['unmigrate', { mandate: { switchover: "1'/><x", lock_revision: '7' } }],
      ['unmigrate', { mandate: { switchover: 'abc', lock_revision: '-7' } }],
      ['checkpoint', {}],
      ['terminate', { older_than_ms: '1000' }],
      ['rejoin', { primary: 'pg02', address: '10.77.0.12' }],
    ] as const) {
      assert.equal(
        (await raw(rpc, request)).error?.code,
        grpc.status.INVALID_ARGUMENT,
        `the server must refuse ${rpc} with ${JSON.stringify(request)}`,
      );
    }
  });

  it('says which node cannot be reached', async () => {
    const api = nodeApi('127.0.0.1:1');
    await assert.rejects(
      api.unmigrate(undefined, 2_000, never),
      (error) => hasCode(error, 'unavailable') && /unmigrate on 127\.0\.0\.1:1/.test(error.message),
    );
    api.close();
  });

  it('a health check returns before the gRPC deadline, and names the component that did not answer', async () => {
    const api = nodeApi(served.endpoint);
    node.hangs = true;
    try {
      const raw = rawClient(served.port);
      const [health, { response }] = await Promise.all([
        api.healthCheck(2_800, never),
        raw('health_check', {}, { deadline: Date.now() + 2_900 }),
      ]);
      assert.match(health.parts[0]?.message ?? '', /no answer within 2\.55s/);
      // The server stops waiting shortly before the caller's deadline, so that the caller gets the answer in time.
      assert.match(JSON.stringify(response), /no answer within 2\.[0-6]\d*s/);
    } finally {
      node.hangs = false;
      api.close();
    }
  });

  it('the client reconnects soon after the server is back', async () => {
    const stopped = await serve(node, '127.0.0.1:0');
    const api = nodeApi(stopped.endpoint);
    await api.probe(0, 2_000, never);
    await stopped.stop();
    for (let refused = 0; refused < 5; refused += 1) await assert.rejects(api.probe(0, 2_000, never));
    const again = await serve(node, stopped.endpoint);
    try {
      await eventually(
        () =>
          api.probe(0, 500, never).then(
            () => true,
            () => false,
          ),
        { limit: 3_000 },
      );
    } finally {
      api.close();
      await again.stop();
    }
  });

  it('a port that is in use causes one clear error, and nothing else is printed', async (t) => {
    const printed = t.mock.method(console, 'error', () => undefined);
    const other = createServer().listen(0, '127.0.0.1');
    await new Promise((resolve) => other.once('listening', resolve));
    const { port } = other.address() as { port: number };
    await assert.rejects(serve(node, `127.0.0.1:${port}`), (error) => hasCode(error, 'port-in-use'));
    assert.equal(printed.mock.callCount(), 0);
    other.close();
  });

  it('the server warns about missing TLS, unless it listens only on the loopback address', async () => {
    assert.equal(served.log.of(events.serverInsecure).length, 0);
    const open = await serve(node, ':0');
    assert.equal(open.log.of(events.serverInsecure).length, 1);
    await open.stop();
  });
});

interface Stamped {
  readonly created_at: { readonly seconds: string };
  readonly expires_at: { readonly seconds: string };
}

/** A client that uses only the .proto file, as a third-party client would. */
function rawClient(
  port: number,
): (
  rpc: string,
  request: object,
  options?: grpc.CallOptions,
) => Promise<{ error: grpc.ServiceError | undefined; response: unknown }> {
  const loaded = grpc.loadPackageDefinition(
    loadSync(packageFile('proto', 'failover.proto'), { keepCase: true, longs: String, defaults: true }),
  );
  const { Failover } = loaded['failover'] as { Failover: grpc.ServiceClientConstructor };
  return (rpc, request, options = {}) =>
    new Promise((resolve) => {
      const client = new Failover(`127.0.0.1:${port}`, grpc.credentials.createInsecure());
      const method = client[rpc] as (
        r: object,
        o: grpc.CallOptions,
        done: (e: grpc.ServiceError | null, r: unknown) => void,
      ) => void;
      method.call(client, request, options, (error, response) => {
        client.close();
        resolve({ error: error ?? undefined, response });
      });
    });
}
