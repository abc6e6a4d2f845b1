import assert from 'node:assert/strict';
import { etcdMembers } from '../../bench/cluster/etcd-members.js';
import { Playground, type UpOptions } from '../../playground/client.js';
import { asPostgres, look, missingInCluster, type ClusterView } from '../../playground/cluster.js';
import { rejoin } from '../../playground/rejoin.js';
import type { RunResult } from '../../playground/exec.js';
import { memberKeys } from '../../src/adapters/etcd/stores/keys.js';
import { eventually } from '../support/eventually.js';

/** The addresses of etcd, as an argument for etcdctl. */
const ENDPOINTS = '--endpoints=10.77.0.11:2379,10.77.0.12:2379,10.77.0.13:2379';

/** A test cluster on this machine (a playground), with the commands and queries that acceptance tests need. */
export class Cluster {
  readonly nodes = ['pg01', 'pg02', 'pg03'] as const;

  private constructor(
    readonly playground: Playground,
    /** Every host with a PgBouncer. */
    readonly bouncers: readonly string[],
  ) {}

  private static async of(playground: Playground): Promise<Cluster> {
    const bouncers = await playground.hostsWith('proxy');
    return new Cluster(
      playground,
      bouncers.map(({ name }) => name),
    );
  }

  /**
   * Starts a new cluster. Each test file must use a different `name`, which becomes the name of the playground.
   * By default, the cluster is native, because that starts faster and needs less CPU time than Pacemaker or Patroni.
   * If `options.agent` is set, Pacemaker runs PostgreSQL with that resource agent.
   */
  static async up(name: string, options: UpOptions = {}): Promise<Cluster> {
    const cluster = options.agent === undefined ? 'native' : 'pacemaker';
    return Cluster.of(await Playground.up({ name, log: () => undefined, cluster, ...options }));
  }

  down(): Promise<void> {
    return this.playground.down();
  }

  addressOf(node: string): string {
    return `10.77.0.1${node.slice(-1)}`;
  }

  run(host: string, ...argv: string[]): Promise<RunResult> {
    return this.playground.exec(host, argv);
  }

  /** Runs a command and returns its output. Throws if the command fails. */
  async output(host: string, ...argv: string[]): Promise<string> {
    const { status, stdout, stderr } = await this.run(host, ...argv);
    assert.equal(
      status,
      0,
      `this command failed on ${host} with status ${status}: ${argv.join(' ')}\n${stderr}`,
    );
    return stdout.trim();
  }

  etcdctl(...args: string[]): Promise<string> {
    return this.output('client01', 'env', 'ETCDCTL_API=3', 'etcdctl', ENDPOINTS, ...args);
  }

  /** Whether every etcd member answers a read. A member can do so only if it follows the current leader. */
  async isEtcdHealthy(): Promise<boolean> {
    const health = ['env', 'ETCDCTL_API=3', 'etcdctl', ENDPOINTS, 'endpoint', 'health'];
    return (await this.run('client01', ...health)).status === 0;
  }

  /**
   * Waits until the etcd leader of a native cluster will stay where it is. Call this before you write with etcdctl,
   * because etcd drops writes while its leader changes. A member that starts late can force an election. And
   * `pgcm supervise` moves the leader off the hosts of the primary and the synchronous standby, within 5 s each.
   */
  async untilEtcdLeaderStays(): Promise<void> {
    const needed = [await this.primary(), await this.sync()];
    const stays = async (): Promise<boolean> => {
      if (!(await this.isEtcdHealthy())) return false;
      const members = await etcdMembers(this.playground);
      return members.some(({ host, isLeader }) => isLeader && !needed.includes(host.name));
    };
    await eventually(stays, {
      limit: 60_000,
      every: 100,
      what: `all etcd members are healthy, and the leader is not on ${needed.join(' or ')}`,
    });
  }

  key(): Promise<string> {
    return this.etcdctl('get', '--print-value-only', '/master');
  }

  /**
   * Writes the route (the address of the primary) to etcd. etcdctl gets a short value as an argument, and a long value
   * through stdin. Both ways are needed: a long value may not fit on the command line, and etcdctl rejects an empty
   * value on stdin.
   */
  async putKey(value: string): Promise<void> {
    const put = ['env', 'ETCDCTL_API=3', 'etcdctl', ENDPOINTS, 'put', '--', '/master'];
    const large = value.length > 1_000;
    const { status, stderr } = await this.playground.exec('client01', large ? put : [...put, value], {
      input: large ? value : '',
    });
    assert.equal(status, 0, `the route could not be written to etcd: ${stderr}`);
  }

  /**
   * Returns the etcd keys of the failover lock, which prevents concurrent switchovers. There is one key for the holder
   * of the lock, and one for each waiting process.
   */
  async locks(): Promise<readonly string[]> {
    const keys = await this.etcdctl('get', '--prefix', '--keys-only', '/master/');
    return keys.split('\n').filter((line) => line !== '');
  }

  /** The cluster state as seen from `node`. By default, `node` is the first node that is powered on. */
  async view(node?: string): Promise<ClusterView> {
    const hosts = await this.playground.hosts('postgres');
    const on =
      hosts.find(({ power }) => power === 'on')?.name ?? assert.fail('no Postgres node is switched on');
    return look(this.playground, node ?? on);
  }

  /**
   * Waits until the cluster manager reports a primary. With the stock agent, Pacemaker takes a while to report a
   * promotion.
   */
  async primary(): Promise<string> {
    let primary: string | undefined;
    const known = async (): Promise<boolean> => (primary = (await this.view()).primary) !== undefined;
    await eventually(known, { limit: 30_000, every: 100, what: 'the cluster manager reports a primary' });
    return primary ?? '';
  }

  /**
   * Returns the address of the server that the PgBouncer on host `bouncer` points to, or the string 'standby' if that
   * server is in recovery.
   */
  leadsTo(bouncer: string): Promise<string> {
    const url = `host=${bouncer} port=6432 dbname=app user=app connect_timeout=5`;
    const sql = "select case when pg_is_in_recovery() then 'standby' else host(inet_server_addr()) end";
    return this.output('client01', 'psql', '-XAtc', sql, url);
  }

  async sync(): Promise<string> {
    const sql = "select application_name from pg_stat_replication where sync_state = 'sync'";
    return this.output(await this.primary(), ...asPostgres('psql', '-XAtc', sql));
  }

  /** Waits until both standbys have replayed the WAL that the primary has now. Call this before you read from them. */
  async untilReplayed(): Promise<void> {
    const primary = await this.primary();
    const sql = (query: string): Promise<string> =>
      this.output(primary, ...asPostgres('psql', '-XAtc', query));
    const position = await sql('select pg_current_wal_flush_lsn()');
    const count = `select count(*) from pg_stat_replication where replay_lsn >= '${position}'`;
    await eventually(async () => (await sql(count)) === '2', {
      limit: 60_000,
      every: 100,
      what: `both standbys have replayed the WAL up to ${position}`,
    });
  }

  async timeline(node: string): Promise<number> {
    const sql = "select ('x' || substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8))::bit(32)::int";
    return Number(await this.output(node, ...asPostgres('psql', '-XAtc', sql)));
  }

  /** Whether the cluster manager still has a request to move the primary. */
  async hasMoveRequest(): Promise<boolean> {
    if (this.playground.agent === undefined)
      return (await this.etcdctl('get', '--prefix', '--keys-only', memberKeys.moves)) !== '';
    const { status } = await this.run(
      'pg01',
      'cibadmin',
      '-Q',
      '--xpath',
      "//rsc_location[starts-with(@id,'cli-') or starts-with(@id,'pgcm-move-')]",
    );
    assert.ok(
      status === 0 || status === 105,
      `cibadmin could not read the constraints on pg01, and exited with status ${status}`,
    );
    return status === 0;
  }

  /** Checks that every PgBouncer points to the primary, and that no failover lock or move request was left behind. */
  async assertCalm(): Promise<void> {
    const primary = this.addressOf(await this.primary());
    for (const bouncer of this.bouncers)
      assert.equal(
        await this.leadsTo(bouncer),
        primary,
        `the PgBouncer on ${bouncer} does not point to the primary ${primary}`,
      );
    assert.deepEqual(await this.locks(), [], 'the failover lock is still in etcd');
    assert.equal(
      await this.hasMoveRequest(),
      false,
      'the cluster manager still has a request to move the primary',
    );
  }

  /**
   * Starts the old primary if Pacemaker's stock pgsql agent has left it stopped. Then waits until the cluster is
   * healthy, and ready for a switchover.
   */
  async heal(): Promise<void> {
    await rejoin(this.playground);
    await eventually(async () => (await missingInCluster(this.playground)) === undefined, {
      limit: 90_000,
      every: 200,
      what: 'the cluster is healthy again',
    });
    // pgcm refuses a switchover while Pacemaker lists a failed action. With pgcm's own agent, Pacemaker forgets a
    // failed action after 10 s (failure-timeout). The cluster can be healthy again before that.
    if (this.playground.agent === 'pgcm')
      await eventually(async () => !(await this.#hasFailedAction()), {
        limit: 60_000,
        every: 200,
        what: 'crm_mon shows no failed action',
      });
  }

  async #hasFailedAction(): Promise<boolean> {
    return (await this.output('pg01', 'crm_mon', '--output-as=xml')).includes('<failure ');
  }

  /** Starts, stops or restarts a service of a host. */
  service(host: string, verb: 'start' | 'stop' | 'restart', name: string): Promise<string> {
    return this.output(host, 'python3', '/opt/pgcm/docker/init.py', 'ctl', verb, name);
  }

  pid(host: string, service: string): Promise<string> {
    return this.output(host, 'cat', `/run/node/services/${service}/pid`);
  }

  /** The JSON log lines that a service has written since `logMark` returned `mark`. */
  async logSince(host: string, service: string, mark: number): Promise<readonly Record<string, unknown>[]> {
    const text = await this.output(host, 'tail', '-c', `+${mark + 1}`, `/var/log/node/${service}.log`);
    const lines = text.split('\n').filter((line) => line.startsWith('{'));
    return lines.map((line) => JSON.parse(line) as Record<string, unknown>);
  }

  async logMark(host: string, service: string): Promise<number> {
    return Number(await this.output(host, 'stat', '-c', '%s', `/var/log/node/${service}.log`));
  }
}
