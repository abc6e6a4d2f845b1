import type { Entitlement } from '../../src/domain/replication/entitlement.js';
import { entitlement } from '../../src/adapters/etcd/stores/cluster/entitlement-store.js';
import { keys } from '../../src/adapters/etcd/stores/keys.js';
import { AgentMember } from './agent-member.js';
import { NativeCluster } from './native-cluster.js';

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
    try {
      const all = names.map((name, i) => `${name}=${native.addressOf(i)}`);
      const members = names.map((name) =>
        native.addAs((place) => new AgentMember({ ...place, all, settings }), name),
      );
      for (const member of members) member.start();
      return new AgentCluster(native, members);
    } catch (error) {
      await native.remove();
      throw error;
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
