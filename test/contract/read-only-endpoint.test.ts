import assert from 'node:assert/strict';
import { after, afterEach, before, describe, it } from 'node:test';
import type { Client } from 'pg';
import type { ReplicaFallback } from '../../src/domain/routing/route-view.js';
import type { PublishedTopology } from '../../src/domain/cluster/published-topology.js';
import { topologyOf } from '../fakes/topologies.js';
import { eventually, stays } from '../support/eventually.js';
import { EndpointHost } from './endpoint-host.js';
import { askOnce, clientOf } from './postgres-client.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';

const ADDRESSES = ['127.0.0.1', '127.0.0.2', '127.0.0.3'] as const;
const [FIRST, SECOND, THIRD] = ADDRESSES;

function cluster(primary: string, ...down: readonly string[]): PublishedTopology {
  const whole = topologyOf(primary);
  const members = whole.members.map((one, at) => ({
    ...one,
    address: ADDRESSES[at] ?? '',
    up: !down.includes(one.name),
  }));
  return { ...whole, members };
}

async function whereIs(client: Client): Promise<string> {
  const { rows } = await client.query<{ host: string }>('SELECT host(inet_server_addr()) AS host');
  return rows[0]?.host ?? '';
}

/** Waits until the transactions of this one client use exactly these hosts. */
function reaches(client: Client, ...hosts: readonly string[]): Promise<void> {
  return eventually(async () => {
    const found = new Set<string>();
    for (let n = 0; n < 8; n += 1) found.add(await whereIs(client));
    return [...found].sort().join() === hosts.join();
  });
}

for (const version of ['old', 'new'] as const) {
  describe(`the read-only endpoint with the ${version} PgBouncer`, () => {
    /** One primary with three addresses. So only the endpoint can prevent a write. */
    let postgres: PostgresServer;
    let host: EndpointHost;

    async function reader(fallback: ReplicaFallback, topology: PublishedTopology): Promise<Client> {
      const databases = `* = host={{.Host}} port=${postgres.port}`;
      host = await EndpointHost.start(version, databases, FIRST, { fallback, topology });
      return host.connect('read-only', { query_timeout: 30_000 });
    }

    before(async () => {
      postgres = await startPostgres({ addresses: ADDRESSES });
    });
    after(() => postgres.stop());
    afterEach(() => host.stop());

    it('spreads even one client over all standbys, also after one has returned, and refuses its writes', async () => {
      const client = await reader('none', cluster('pg01'));
      await reaches(client, SECOND, THIRD);
      host.topologies.put(cluster('pg01', 'pg02'));
      await reaches(client, THIRD);
      host.topologies.put(cluster('pg01'));
      await reaches(client, SECOND, THIRD);
      for (const reset of ['SELECT', 'RESET ALL', 'DISCARD ALL', 'SET default_transaction_read_only = off']) {
        for (let n = 0; n < 6; n += 1) await client.query(reset);
        await assert.rejects(client.query('CREATE TABLE t ()'), /read-only transaction/);
      }
    });

    it('says that no standby is healthy, but lets a running transaction end', async () => {
      const client = await reader('none', cluster('pg01'));
      await client.query('BEGIN');
      host.topologies.put(cluster('pg01', 'pg02', 'pg03'));
      const refusal = async (): Promise<string> => {
        const late = await host.connect('read-only', { database: 'template1' });
        return await late.end().then(() => '');
      };
      await eventually(async () => /no standby is healthy/.test(await refusal().catch(String)));
      await client.query('COMMIT');
      await assert.rejects(
        whereIs(client),
        /no standby is healthy|query_wait_timeout|login has been failing/,
      );
      host.topologies.put(cluster('pg01'));
      await eventually(async () => (await refusal().catch(String)) === '');
    });

    it('does not pause the readers of standbys in a switchover', async () => {
      const client = await reader('primary', cluster('pg01'));
      await client.query('BEGIN');
      host.request({});
      await eventually(() => host.state?.pause.kind === 'paused');
      await client.query('COMMIT');
      await reaches(client, SECOND, THIRD);
    });

    it('pauses the readers of the primary after their transactions, and moves them to the new primary', async () => {
      const client = await reader('primary', cluster('pg01', 'pg02', 'pg03'));
      await client.query('BEGIN');
      host.request({ timeout: 200, attempt: 1 });
      await eventually(() => host.state?.pause.kind === 'failed' && host.state.pause.busy === true);
      await reaches(await host.connect('read-only'), FIRST);
      host.request({ attempt: 2 });
      await stays(() => host.state?.pause.kind !== 'paused', 300);
      await client.query('COMMIT');
      await eventually(() => host.state?.pause.kind === 'paused');
      const waiting = whereIs(client);
      host.routes.put(SECOND);
      await eventually(() => host.state?.route?.address === SECOND);
      host.request({ attempt: 2, phase: 'release', release: host.state?.route?.revision });
      assert.equal(await waiting, SECOND);
    });

    it('holds the readers of the primary while it is lost', async () => {
      const client = await reader('primary', cluster('pg01', 'pg02', 'pg03'));
      host.lost = host.state?.route?.address;
      await eventually(() => host.logOf('read-only').includes('PAUSE command issued'));
      const waiting = whereIs(client);
      host.routes.put(SECOND);
      assert.equal(await waiting, SECOND);
    });
  });
}

for (const version of ['old', 'new'] as const) {
  it(`with the ${version} PgBouncer, an outdated route lets only the read-only endpoint use a standby`, async () => {
    const primary = await startPostgres();
    await askOnce(
      clientOf({ host: primary.folder, port: primary.port }),
      'CREATE ROLE app; CREATE ROLE app2 LOGIN IN ROLE app; ALTER ROLE app2 SET role = app',
    );
    const standby = await startPostgres({ addresses: ADDRESSES, standbyOf: primary });
    const databases = `* = host={{.Host}} port=${standby.port}\nsecond = host={{.Host}} port=${standby.port} dbname=postgres user=app2`;
    const readers = { fallback: 'none', topology: cluster('pg01') } as const;
    const host = await EndpointHost.start(version, databases, FIRST, readers);
    const roleAt = (name: 'pooled' | 'session' | 'read-only', database: string): Promise<unknown> => {
      const port = name === 'pooled' ? host.pooled.port : host.ports[name];
      const limits = { connectionTimeoutMillis: 2_000, query_timeout: 2_000 };
      return askOnce(clientOf({ host: FIRST, port, database, ...limits }), 'SELECT current_user::text');
    };
    const writing = [
      ['pooled', 'postgres', 'postgres'],
      ['pooled', 'second', 'app'],
      ['session', 'postgres', 'postgres'],
    ] as const;
    try {
      await eventually(async () => (await roleAt('read-only', 'postgres').catch(String)) === 'postgres');
      await host.stopProxy();
      for (const [name, database] of writing) await assert.rejects(roleAt(name, database));
      await eventually(() => /terminating connection due to administrator command/.test(standby.log()));
      await standby.promote();
      for (const [name, database, role] of writing)
        await eventually(async () => (await roleAt(name, database).catch(String)) === role);
    } finally {
      await host.stop();
      await Promise.all([standby.stop(), primary.stop()]);
    }
  });
}
