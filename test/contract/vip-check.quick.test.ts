import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { connect, createServer, type AddressInfo } from 'node:net';
import { after, before, describe, it } from 'node:test';
import { promisify } from 'node:util';
import { checkScript } from '../../src/setup/vip/keepalived.js';
import { askBouncer } from '../../src/setup/vip/probe.js';
import { startPgBouncer, type PgBouncerServer } from './pgbouncer-server.js';

describe('the checks of PgBouncer for the virtual address', () => {
  let server: PgBouncerServer;
  before(async () => {
    server = await startPgBouncer({
      databases: 'app = host=127.0.0.1',
      settings: 'max_client_conn = 1\nlog_stats = 0',
    });
  });
  after(() => server.stop());

  /** @returns the verdicts of keepalived's script and of `pgcm status` */
  async function verdicts(within = 30_000): Promise<readonly boolean[]> {
    const args = ['-c', checkScript, 'vip-check', 'answers', '127.0.0.1', String(server.port)];
    const script = promisify(execFile)('bash', args).then(() => true, () => false); // oxfmt-ignore
    const probe = askBouncer('127.0.0.1', server.port, within, new AbortController().signal);
    return [await script, (await probe) !== undefined];
  }

  it('pass, and add nothing to its log', async () => {
    const count = async (): Promise<number> => {
      // PgBouncer has dealt with the earlier connections when it answers this one.
      await server.console('SHOW VERSION');
      return server.log().split('\n').filter((line) => !/ pgbouncer\/pgbouncer@|^$/.test(line)).length; // oxfmt-ignore
    };
    const lines = await count();
    assert.deepEqual(await verdicts(), [true, true]);
    assert.equal(await count(), lines, server.log());
  });

  it('the script does not count an answer from an address that no interface has', async (t) => {
    const other = createServer((socket) => socket.resume().end('N')).listen(0, '127.0.0.9');
    t.after(() => other.close());
    await once(other, 'listening');
    const { port } = other.address() as AddressInfo;
    const args = ['-c', checkScript, 'vip-check', 'answers', '127.0.0.9', String(port)];
    await assert.rejects(promisify(execFile)('bash', args), { code: 1 });
  });

  it('pass during a pause', async () => {
    await server.console('PAUSE');
    assert.deepEqual(await verdicts(), [true, true]);
    await server.console('RESUME');
  });

  it('pass at the limit of clients', async (t) => {
    const only = connect(server.port, '127.0.0.1');
    t.after(() => only.destroy());
    // A client that has only asked for TLS counts already, and needs no PostgreSQL.
    only.write(Buffer.from('0000000804d2162f', 'hex'));
    await once(only, 'data');
    await assert.rejects(server.connect('app'), /max_client_conn/);
    assert.deepEqual(await verdicts(), [true, true]);
  });

  it('fail if it is frozen, and if it is dead', async () => {
    server.signal('SIGSTOP');
    assert.deepEqual(await verdicts(500), [false, false]);
    await server.kill();
    assert.deepEqual(await verdicts(), [false, false]);
  });
});
