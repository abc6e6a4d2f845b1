import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { topology } from '../../src/adapters/etcd/stores/cluster/topology-store.js';
import { keys } from '../../src/adapters/etcd/stores/keys.js';
import { silentLog } from '../../src/domain/log.js';
import { settingsFor, sharedBuffersFor } from '../../src/domain/operations/sizing.js';
import { nextHealth } from '../../src/domain/replication/replica-health.js';
import { fitSettings, storeFirstSettings } from '../../src/setup/programs/postgres-size.js';
import { usableMemory } from '../../src/util/memory.js';
import { eventually } from '../support/eventually.js';
import { connect, forever } from './etcd-support.js';
import { NativeCluster } from './native-cluster.js';
import type { NativeMember } from './native-member.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

const MB = 1_024 ** 2;

describe('a cluster that fits its hosts', () => {
  let cluster: NativeCluster;
  let etcd: ReturnType<typeof connect>;
  let primary: NativeMember, standby: NativeMember;
  const host = (name: string, megabytes: number) => ({
    name,
    size: { memory: megabytes * MB, processors: 2, walDisk: 2_560 * MB },
  });
  const soon = (check: () => Promise<boolean>) => eventually(check, { limit: 60_000, every: 200 });
  async function pgcm(status: number, ...args: string[]): Promise<string> {
    const { stdout, stderr, ...result } = await primary.pgcm(...args);
    assert.equal(result.status, status, stdout + stderr);
    return stdout + stderr;
  }
  const status = async (on: NativeMember): Promise<string> =>
    (await on.pgcm('status', '--verbose', '--health-check-timeout=20s')).stdout;

  before(async () => {
    cluster = await NativeCluster.prepare();
    etcd = connect(cluster.etcd);
    await storeFirstSettings(etcd, host('pg01', 1_024), forever);
    primary = await cluster.create();
    await cluster.isComplete();
  });
  after(async () => {
    etcd.close();
    await cluster.remove();
  });

  it('the first start has the chosen settings', async () => {
    assert.equal(await primary.ask('SHOW shared_buffers'), '256MB');
    assert.match(await pgcm(0, 'config', 'history'), /: init\n[^]*max_wal_size: not set -> 256MB/);
  });

  it('a smaller host is refused while its values cannot be stored', async () => {
    await pgcm(0, 'maintenance', 'on');
    await assert.rejects(
      fitSettings(etcd, host('pg02', 256), silentLog, forever),
      /pg02 has only 256 MB .* maintenance mode is on/,
    );
    await pgcm(0, 'maintenance', 'off');
  });

  it('smaller hosts that join at once get their own values', async () => {
    const notes = await Promise.all(
      [host('pg02', 256), host('pg03', 128), host('pg04', 1_024)].map((one) =>
        fitSettings(etcd, one, silentLog, forever),
      ),
    );
    assert.deepEqual(
      notes.map((note) => /shared_buffers=(\w+)/.exec(note)?.[1]),
      ['64MB', '32MB', undefined],
    );
    standby = cluster.add();
    standby.start();
    await cluster.isComplete();
    assert.equal(await standby.ask('SHOW shared_buffers'), '64MB');
  });

  it('a standby that flushes but does not replay loses its readers, and status shows its lag', async () => {
    const isHealthy = async (): Promise<boolean> => {
      const published = topology.parse((await cluster.etcd.get(keys.topology)) ?? assert.fail(), '');
      return nextHealth(published, new Map(), 16 * MB, 0).get('pg02')?.healthy === true;
    };
    await soon(isHealthy);
    await standby.ask('SELECT pg_wal_replay_pause()');
    // Each commit waits for the standby's flush, so that lag stays below the limit.
    for (let i = 0; i < 5; i += 1)
      await primary.ask(`SELECT pg_logical_emit_message(true, 'test', repeat('x', ${4 * MB}))`);
    await soon(async () => !(await isHealthy()));
    await soon(async () => /^pg02 .* 20(\.\d)? MB \(\d+ s\)/m.test(await status(primary)));
    await standby.ask('SELECT pg_wal_replay_resume()');
    await soon(isHealthy);
  });

  it('config tune shows its proposal, and applies it only with consent', async () => {
    assert.match(
      await pgcm(3, 'config', 'tune'),
      /pg02 has .* of memory[^]*shared_buffers: 256MB -> [^]*--yes/,
    );
    assert.equal(await primary.ask('SHOW effective_cache_size'), '768MB');
    assert.match(await pgcm(0, 'config', 'tune', '--yes'), /restart is needed for .*shared_buffers/);
    assert.notEqual(await primary.ask('SHOW effective_cache_size'), '768MB');
    assert.match(await pgcm(0, 'config', 'tune'), /This changes nothing/);
  });

  it('a member starts although its buffers exceed the memory, and status says so', async () => {
    await standby.ask(`ALTER SYSTEM SET shared_buffers = '7TB'`);
    await pgcm(0, 'restart', 'pg02', '--force');
    await cluster.isComplete();
    assert.equal(await standby.ask('SHOW shared_buffers'), sharedBuffersFor(await usableMemory()));
    assert.match(await status(standby), /shared_buffers was too large/);
  });

  it('so does a member with the settings for twice its memory', async () => {
    const memory = await usableMemory();
    const chosen = settingsFor({ ...host('pg02', 0).size, memory: 2 * memory });
    for (const name of ['shared_buffers', 'effective_cache_size'])
      await standby.ask(`ALTER SYSTEM SET ${name} = '${chosen[name]}'`);
    await pgcm(0, 'restart', 'pg02', '--force');
    await cluster.isComplete();
    assert.equal(await standby.ask('SHOW shared_buffers'), sharedBuffersFor(memory));
  });
});
