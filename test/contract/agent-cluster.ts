import { execFileSync } from 'node:child_process';
import { appendFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Entitlement } from '../../src/domain/entitlement.js';
import { entitlement } from '../../src/etcd/stores/entitlement-store.js';
import { keys } from '../../src/etcd/stores/keys.js';
import { AgentMember } from './agent-member.js';
import { BINARIES } from './binaries.js';
import { NativeCluster } from './native-cluster.js';
import { serverFolder, serverIdentity } from './server-process.js';

/** SQL that creates a test table and the replication role. The role gets the privileges listed in docs/pacemaker.md. */
const ROLES = [
  'CREATE ROLE replicator LOGIN REPLICATION;',
  'GRANT EXECUTE ON FUNCTION pg_ls_dir(text, boolean, boolean) TO replicator;',
  'GRANT EXECUTE ON FUNCTION pg_stat_file(text, boolean) TO replicator;',
  'GRANT EXECUTE ON FUNCTION pg_read_binary_file(text) TO replicator;',
  'GRANT EXECUTE ON FUNCTION pg_read_binary_file(text, bigint, bigint, boolean) TO replicator;',
  'CREATE TABLE t (who text);',
];

/**
 * A cluster with a real etcd, for tests of pgcm's resource agent. There is no Pacemaker: the tests call the agent
 * directly.
 */
export class AgentCluster {
  readonly native: NativeCluster;
  readonly members: readonly AgentMember[];

  private constructor(native: NativeCluster, members: readonly AgentMember[]) {
    this.native = native;
    this.members = members;
  }

  /** Starts `pgcm supervise` on each node. PostgreSQL is not started, and etcd has no entitlement record yet. */
  static async start(
    names: readonly string[] = ['pg01', 'pg02'],
    settings: Readonly<Record<string, unknown>> = {},
  ): Promise<AgentCluster> {
    const native = await NativeCluster.prepare();
    const folder = serverFolder('template', '/dev/shm');
    try {
      const template = makeTemplate(folder.path);
      const all = names.map((name, i) => `${name}=${native.addressOf(i)}`);
      const members = names.map((name) =>
        native.addAs((place) => new AgentMember({ ...place, all, template, settings }), name),
      );
      for (const member of members) member.start();
      return new AgentCluster(native, members);
    } catch (error) {
      await native.remove();
      throw error;
    } finally {
      folder.remove();
    }
  }

  /** Starts PostgreSQL on all members, and promotes the first one. Waits until the others stream from it. */
  async up(): Promise<void> {
    const [first] = this.members;
    await Promise.all(this.members.map((member) => member.ok('start')));
    await first?.sends('score', '90');
    await first?.ok('promote');
    await this.native.isComplete();
  }

  /** Updates the entitlement record in etcd. Increments the record's `counter`, unless `change` sets it. */
  async put(change: Partial<Entitlement>): Promise<void> {
    const before = await this.native.record();
    if (before === undefined) throw new Error('there is no record of who may be promoted');
    await this.write({ ...before, counter: before.counter + 1, ...change });
  }

  async write(record: Entitlement): Promise<void> {
    await this.native.etcd.etcdctl(['put', keys.entitlement, entitlement.serialise(record)]);
  }

  async removeRecord(): Promise<void> {
    await this.native.etcd.etcdctl(['del', keys.entitlement]);
  }

  async remove(): Promise<void> {
    await this.native.remove();
  }
}

function makeTemplate(folder: string): string {
  const data = join(folder, 'data');
  const as = { ...serverIdentity(), cwd: '/', env: { LC_ALL: 'C', PATH: process.env['PATH'] } };
  const options = ['-U', 'postgres', '-A', 'trust', '--no-sync', '--no-instructions'];
  const quiet = ['ignore', 'ignore', 'pipe'] as const;
  execFileSync(
    join(BINARIES, 'initdb'),
    ['-D', data, ...options, '-E', 'UTF8', '--locale=C', '--wal-segsize=1'],
    { ...as, stdio: [...quiet] },
  );
  execFileSync(join(BINARIES, 'postgres'), ['--single', '-D', data, 'postgres'], {
    ...as,
    input: `${ROLES.join('\n')}\n`,
    stdio: ['pipe', 'ignore', 'pipe'],
  });
  appendFileSync(join(data, 'postgresql.conf'), 'shared_buffers = 16MB\nmax_wal_size = 64MB\n');
  const access = 'local all all trust\nhost all,replication all 127.0.0.0/8 trust\n';
  writeFileSync(join(data, 'pg_hba.conf'), access);
  return data;
}
