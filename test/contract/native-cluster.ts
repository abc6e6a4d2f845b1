import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { Network } from '../../demo/network.js';
import type { MemberReport } from '../../src/domain/cluster/coordination.js';
import type { PublishedTopology } from '../../src/domain/cluster/published-topology.js';
import type { Entitlement } from '../../src/domain/replication/entitlement.js';
import {
  EtcdCoordinationStore,
  memberReport,
} from '../../src/adapters/etcd/stores/cluster/coordination-store.js';
import { entitlement } from '../../src/adapters/etcd/stores/cluster/entitlement-store.js';
import { topology } from '../../src/adapters/etcd/stores/cluster/topology-store.js';
import { keys } from '../../src/adapters/etcd/stores/keys.js';
import { EtcdFailoverLock } from '../../src/adapters/etcd/stores/switchover/lock.js';
import { FakeLog } from '../fakes/log.js';
import { eventually } from '../support/eventually.js';
import { EtcdServers } from './etcd-server.js';
import { connect, forever } from './etcd-support.js';
import { NativeMember, type LogLine, type Place } from './native-member.js';

/**
 * A test cluster with a real etcd. On each member, a real `pgcm supervise` runs PostgreSQL. Each member has its own
 * loopback address, so the members look like separate hosts. The test process must run as the same OS user as
 * PostgreSQL (see becomeServerUser).
 */
export class NativeCluster {
  readonly etcd: EtcdServers;
  readonly members: NativeMember[] = [];
  readonly #network: Network;

  private constructor(etcd: EtcdServers, network: Network) {
    this.etcd = etcd;
    this.#network = network;
  }

  /** Starts etcd, and returns a cluster that has no members yet. */
  static async prepare(): Promise<NativeCluster> {
    return new NativeCluster(await EtcdServers.start(), await Network.claim());
  }

  /** Starts a cluster with `count` members: pg01 is the primary, and the others stream from pg01. */
  static async start(count = 3): Promise<NativeCluster> {
    const cluster = await NativeCluster.prepare();
    try {
      await cluster.create();
      for (let i = 1; i < count; i += 1) cluster.add().start();
      await cluster.isComplete();
    } catch (error) {
      await cluster.remove();
      throw error;
    }
    return cluster;
  }

  /** Adds a host on which nothing runs yet. */
  add(name = `pg0${this.members.length + 1}`): NativeMember {
    return this.addAs((place) => new NativeMember(place), name);
  }

  addAs<M extends NativeMember>(make: (place: Place) => M, name: string): M {
    const member = make({ name, address: this.addressOf(this.members.length), etcd: this.etcd.endpoints });
    this.members.push(member);
    return member;
  }

  /** The address of a host. The first host has the number 0. */
  addressOf(number: number): string {
    return this.#network.address(number + 1);
  }

  /** Runs `pgcm create` on a new host, and starts `pgcm supervise` there. */
  async create(): Promise<NativeMember> {
    const member = this.add();
    const { status, stderr } = await member.pgcm('create');
    assert.equal(status, 0, stderr);
    member.start();
    return member;
  }

  member(name: string): NativeMember {
    return this.members.find((one) => one.name === name) ?? assert.fail(`there is no ${name}`);
  }

  others({ name }: NativeMember): readonly NativeMember[] {
    return this.members.filter((one) => one.name !== name);
  }

  /** Waits until a member accepts writes. To exclude a member, such as the old primary, pass it as `not`. */
  async primary(not?: NativeMember): Promise<NativeMember> {
    let found: NativeMember | undefined;
    await this.#waits('a member is the primary', async () => {
      for (const member of this.members) {
        if (member !== not && (await member.ask(WRITES).catch(() => false)) === true) found = member;
      }
      return found !== undefined;
    });
    return found ?? assert.fail();
  }

  /** Waits until one member is the primary, all others stream from it, and a standby is eligible for promotion. */
  async isComplete(): Promise<void> {
    await this.#waits('one member is the primary, and the others stream', async () => {
      // Ignore failed queries: PostgreSQL may be restarting, for example after a failed promotion.
      const roles = await Promise.all(this.members.map((member) => member.role().catch(() => undefined)));
      if (roles.filter((role) => role === 'primary').length !== 1) return false;
      const primary = this.members[roles.indexOf('primary')] ?? assert.fail();
      const streams = await Promise.all(this.others(primary).map((member) => member.streams()));
      // Wait until every member has written its status report to etcd. From these reports, pgcm learns that a standby
      // can take over. If a test stopped the primary before the reports exist, pgcm might promote the same member again
      // instead of a standby.
      const reports = await Promise.all(this.members.map((member) => this.report(member)));
      if (reports.some((report) => report === undefined)) return false;
      const writes = async (): Promise<boolean> => (await primary.ask(WRITES).catch(() => false)) === true;
      return streams.every(Boolean) && (await writes()) && (await this.#hasStandby());
    });
  }

  /** Whether at least one standby is eligible for promotion. A cluster with one member needs no standby. */
  async #hasStandby(): Promise<boolean> {
    return this.members.length === 1 || ((await this.record())?.entitled.size ?? 0) > 1;
  }

  /** Reads the entitlement record (who may be promoted) from etcd. Returns undefined if there is none. */
  async record(): Promise<Entitlement | undefined> {
    const value = await this.etcd.get(keys.entitlement);
    return value && entitlement.parse(value, keys.entitlement);
  }

  async topology(): Promise<PublishedTopology | undefined> {
    const value = await this.etcd.get(keys.topology);
    return value && topology.parse(value, keys.topology);
  }

  /** Returns the status report that `pgcm supervise` on the given member has written to etcd. */
  async report({ name }: NativeMember): Promise<MemberReport | undefined> {
    const key = `${keys.coordination}reports/${name}`;
    const value = await this.etcd.get(key);
    return value && memberReport.parse(value, key);
  }

  /**
   * Writes a switchover request directly to etcd, without running `pgcm failover`, and waits for the new primary. It
   * holds the failover lock meanwhile, because `supervise` withdraws a request without one.
   */
  async move(to: NativeMember): Promise<void> {
    const { primary: from, timeline } = (await this.record()) ?? assert.fail('there is no record');
    const etcd = connect(this.etcd);
    const options = { pollInterval: 60_000, getTimeout: 5_000 };
    const move = { id: randomUUID(), from, timeline, to: to.name, handover: 5_000 };
    const holder = { id: move.id, host: 'test', pid: process.pid, since: new Date().toISOString() };
    const held = await new EtcdFailoverLock(etcd, '/master', new FakeLog()).acquire(holder, forever);
    try {
      await new EtcdCoordinationStore(etcd, options, new FakeLog()).requestMove(move, forever);
      await this.primary(this.member(from));
    } finally {
      await held.release(forever);
      etcd.close();
    }
  }

  /** Waits until `check` returns true. After a timeout, the error contains the latest log lines of all hosts. */
  async #waits(what: string, check: () => Promise<boolean>): Promise<void> {
    await eventually(check, { limit: 90_000, every: 50, what }).catch((error: unknown) => {
      throw new Error(`${String(error)}\n${this.story()}`);
    });
  }

  /** Merges the logs of all hosts, and returns the last 60 relevant lines (see `isTold`). Failed tests print them. */
  story(): string {
    return this.members
      .flatMap(({ name, log }) => log.filter(isTold).map((line) => ({ name, ...line })))
      .sort((a, b) => (a.ts < b.ts ? -1 : 1))
      .slice(-60)
      .map(({ name, ts, msg = '', error = '' }) => `${ts.slice(11)} ${name}: ${msg} ${error}`)
      .join('\n');
  }

  async remove(): Promise<void> {
    await Promise.all(this.members.map((member) => member.remove()));
    await this.etcd.stop();
    this.#network.release();
  }
}

function isTold({ event, level }: LogLine): boolean {
  return event.startsWith('native.') || (level !== 'info' && !event.startsWith('pgbouncer.'));
}

/**
 * A query that tells whether a member accepts writes. Right after a promotion, all commits block, because
 * `synchronous_standby_names` lists a nonexistent standby, `pgcm_barrier`. pgcm first records the promotion in etcd,
 * and then removes `pgcm_barrier`.
 */
const WRITES = `SELECT NOT pg_is_in_recovery() AND current_setting('synchronous_standby_names') NOT LIKE '%pgcm_barrier%'`;
