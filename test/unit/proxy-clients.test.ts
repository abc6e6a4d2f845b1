import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { ConfigOf } from '../../src/config/options.js';
import { clientList } from '../../src/daemons/proxy/clients.js';
import { parseAddress } from '../../src/domain/address.js';
import type { BouncerPool } from '../../src/domain/routing/bouncer.js';
import { createServer, type AddressInfo } from 'node:net';
import { once } from 'node:events';

export const needsRealTime = 'it counts connections to a socket';

const role = { name: 'app', secret: 'hash' };
const poolWith = (servers: number): Promise<readonly BouncerPool[]> =>
  Promise.resolve([{ servers } as BouncerPool]);

for (const [when, pools, lends, logins] of [
  ['no pool has a connection', () => poolWith(0), true, 0],
  ['a pool has a connection, which a slow login would endanger', () => poolWith(1), true, 1],
  ['a PgBouncer does not answer', () => new Promise<never>(() => undefined), true, 1],
  ['the probe has no connection to lend', () => poolWith(0), false, 1],
] as const) {
  it(`a round for the roles makes ${logins} logins if ${when}`, async (test) => {
    let connections = 0;
    const primary = createServer((socket) => {
      connections += 1;
      socket.destroy();
    }).listen(0, '127.0.0.1');
    test.after(() => primary.close());
    await once(primary, 'listening');
    const config = {
      ...{ 'pgbouncer-users-file': 'users', 'pgbouncer-hba-file': '', 'pgbouncer-timeout': 5_000 },
      ...{ 'probe-user': 'probe', 'probe-port': (primary.address() as AddressInfo).port },
    };
    const list = clientList(config as unknown as ConfigOf<'proxy'>, {
      tls: undefined,
      probe: { borrow: () => Promise.resolve(lends ? [role] : undefined) },
      bouncers: [{ pools: () => poolWith(0) }, { pools }],
    });
    const found = await list?.ask(parseAddress('127.0.0.1'), test.signal).catch(() => 'no login');
    assert.deepEqual([found, connections], [logins === 0 ? [role] : 'no login', logins]);
  });
}
