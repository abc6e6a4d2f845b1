import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, type AddressInfo, type Socket } from 'node:net';
import { after, before, describe, it } from 'node:test';
import { nodeApi } from '../../src/adapters/grpc/client.js';
import { PgBouncer } from '../../src/adapters/pgbouncer/console.js';
import { withConnection } from '../../src/adapters/postgres/client/connection.js';
import type { Config, OptionName } from '../../src/config/options.js';
import { postgresOptions } from '../../src/daemons/local-postgres.js';
import { openEtcd, routeStore } from '../../src/daemons/parts.js';
import { createManager } from '../../src/managers/registry.js';
import { pooledConsole } from '../../src/setup/update/running-bouncer.js';
import { FakeLog } from '../fakes/log.js';
import { load } from '../support/config.js';

export const needsRealTime = 'real clients wait on real sockets';

const never = new AbortController().signal;
const log = new FakeLog();

async function readRoute(config: Config): Promise<unknown> {
  const etcd = await openEtcd(config, log);
  return routeStore(etcd, config, log)
    .read(never)
    .finally(() => etcd.close());
}

const requests: Partial<Record<OptionName, (config: Config) => Promise<unknown>>> = {
  'etcd-get-timeout': readRoute,
  async 'etcd-timeout'(config) {
    const etcd = await openEtcd(config, log);
    return etcd.get('/master', never).finally(() => etcd.close());
  },
  'health-check-timeout'(config) {
    const api = nodeApi(config['failover-api-endpoints'][0] ?? assert.fail());
    return api.healthCheck(config['health-check-timeout'], never).finally(() => api.close());
  },
  'postgres-timeout'(config) {
    const options = postgresOptions(config, undefined);
    return withConnection(options, options.timeout, never, (connection) => connection.query('SELECT 1'));
  },
  'pgbouncer-timeout': (config) => new PgBouncer(pooledConsole(config)).poolReader.read(never),
  'patroni-timeout': async (config) => (await createManager('patroni', { config, log })).look(never),
};

describe('the error about a server that never answers', () => {
  const sockets: Socket[] = [];
  const server = createServer((socket) => sockets.push(socket.on('error', () => undefined)));
  before(() => once(server.listen(0, '127.0.0.1'), 'listening'));
  after(() => {
    for (const socket of sockets) socket.destroy();
    server.close();
  });

  for (const [option, request] of Object.entries(requests)) {
    it(`names ${option}`, async () => {
      const port = String((server.address() as AddressInfo).port);
      const { config } = await load({
        flags: {
          'etcd-endpoints': `http://127.0.0.1:${port}`,
          'failover-api-endpoints': `127.0.0.1:${port}`,
          'patroni-urls': `http://127.0.0.1:${port}`,
          'postgres-socket-dir': '127.0.0.1',
          'postgres-port': port,
          'pgbouncer-socket-dir': '127.0.0.1',
          'pgbouncer-port': port,
          [option]: '100ms',
        },
      });
      await assert.rejects(request(config), new RegExp(`\\((depends on )?${option}\\)`));
    });
  }
});
