import assert from 'node:assert/strict';
import { describe, it, type TestContext } from 'node:test';
import type {
  ConsoleClient,
  ConsoleOptions,
  ConsoleRow,
} from '../../src/adapters/pgbouncer/console-connection.js';
import { LoginGate } from '../../src/adapters/pgbouncer/pausing/login-gate.js';
import { PoolWaker } from '../../src/adapters/pgbouncer/pausing/pool-waker.js';
import type { Overrides } from '../../src/domain/routing/overrides.js';
import { PacketGate } from '../../src/util/net/packet-gate.js';
import { monotonic } from '../../src/util/time/clock.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

const pool = { database: 'app', user: 'app' };
const TCP_REPEATS_AFTER = 200;

/** For how many ms after the RESUME the rule delays new connections, if a pool with a waiting client never gets a server. */
async function delayOfNewConnections(
  t: TestContext,
  { waitedSeconds = 10, hadServer = false, logins = 0 },
): Promise<number> {
  const answers: Record<string, ConsoleRow[]> = {
    'SHOW CLIENTS': [{ ...pool, state: 'waiting', wait: waitedSeconds, addr: '127.0.0.1', port: 40_000 }],
    'SHOW POOLS': [{ ...pool, cl_waiting: 1, sv_login: logins }],
  };
  const admin = {
    ask: (command: string) => Promise.resolve(answers[command] ?? []),
  } as unknown as ConsoleClient;
  const opened: number[] = [];
  t.mock.method(PacketGate.prototype, 'close', () => Promise.resolve());
  for (const method of ['narrow', 'open'] as const)
    t.mock.method(PacketGate.prototype, method, () => Promise.resolve(void opened.push(monotonic())));
  const options = { socketDir: '/run', port: 6432, timeout: 1_000 } as ConsoleOptions;
  const gate = new LoginGate(admin, new PoolWaker(admin, {} as Overrides, 'pgbouncer'), options);

  gate.noteServers(hadServer ? [{ ...pool, state: 'active' }] : []);
  const resumed = await gate.around('all', () => Promise.resolve(monotonic()), new AbortController().signal);
  await gate.opening;
  return (opened[0] ?? NaN) - resumed;
}

describe('after a pause, new connections', () => {
  it('do not wait for a pool that was refused long before it', async (t) => {
    assert.ok((await delayOfNewConnections(t, {})) < TCP_REPEATS_AFTER / 2);
  });

  it('wait for the next login of a pool that had a server', async (t) => {
    assert.ok((await delayOfNewConnections(t, { hadServer: true })) > TCP_REPEATS_AFTER);
  });

  it('wait for the next login of a pool whose first client has only just come', async (t) => {
    assert.ok((await delayOfNewConnections(t, { waitedSeconds: 1 })) > TCP_REPEATS_AFTER);
  });

  it('wait for a slow login, because the pause has interrupted the last one', async (t) => {
    assert.ok((await delayOfNewConnections(t, { logins: 1 })) > 2_500);
  });
});
