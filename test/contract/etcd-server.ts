import assert from 'node:assert/strict';
import { execFile, spawn, type ChildProcess } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { Etcd } from '../../src/adapters/etcd/client/client.js';
import { eventually } from '../support/eventually.js';
import { forever, openClient } from './etcd-support.js';
import { freePort } from './server-process.js';
import { signalChild } from '../support/freeze.js';

/** PEM files, for the etcd members and for etcdctl. */
export interface ServerTls {
  readonly ca: string;
  readonly serverCert: string;
  readonly serverKey: string;
  readonly clientCert: string;
  readonly clientKey: string;
}

export interface EtcdServersOptions {
  readonly members?: 1 | 3;
  /** If set, the members use TLS, and accept only clients with a certificate that `ca` has signed. */
  readonly tls?: ServerTls;
}

const run = promisify(execFile);

/**
 * Real etcd members on free ports of this machine. Their data is in a temporary folder. They use a short election
 * timeout.
 */
export class EtcdServers {
  readonly members: readonly EtcdMember[];
  readonly #folder: string;
  readonly #tls: ServerTls | undefined;
  #reader: Etcd | undefined;

  /** Starts the members, and waits until they answer. The test must call `stop()` in its `after` hook. */
  static async start({ members: count = 1, tls }: EtcdServersOptions = {}): Promise<EtcdServers> {
    const folder = await mkdtemp(join(tmpdir(), 'pgcm-etcd-'));
    const ports = await Promise.all(Array.from({ length: count * 2 }, freePort));
    const scheme = tls === undefined ? 'http' : 'https';
    const places = Array.from({ length: count }, (_, i) => ({
      name: `m${i + 1}`,
      client: `${scheme}://127.0.0.1:${ports[i * 2]}`,
      peer: `http://127.0.0.1:${ports[i * 2 + 1]}`,
    }));
    const cluster = places.map(({ name, peer }) => `${name}=${peer}`).join(',');
    const servers = new EtcdServers(
      places.map((place) => new EtcdMember(place, memberArguments(place, cluster, folder, tls))),
      folder,
      tls,
    );
    try {
      await servers.startAll();
    } catch (error) {
      await servers.stop();
      throw error;
    }
    return servers;
  }

  private constructor(members: readonly EtcdMember[], folder: string, tls: ServerTls | undefined) {
    this.members = members;
    this.#folder = folder;
    this.#tls = tls;
  }

  get endpoints(): readonly string[] {
    return this.members.map(({ url }) => url);
  }

  member(number: number): EtcdMember {
    const member = this.members[number];
    assert.ok(member, `etcd has no member ${number}`);
    return member;
  }

  /** Starts every member that is not running, and waits until etcd has a quorum. */
  async startAll(): Promise<void> {
    for (const member of this.members) member.start();
    await eventually(() => this.answers(), {
      limit: 60_000,
      every: 50,
      what: 'etcd has a quorum and answers a read request',
    });
    // A client that has seen etcd down would wait before it connects again.
    this.#closeReader();
  }

  async killAll(): Promise<void> {
    this.#closeReader();
    await Promise.all(this.members.map((member) => member.kill()));
  }

  /** Reads a key without the cost of starting etcdctl, for polling. Works only without TLS and authentication. */
  async get(key: string): Promise<Buffer | undefined> {
    this.#reader ??= openClient(this, { timeout: 10_000 });
    return (await this.#reader.get(key, forever)).kv?.value;
  }

  #closeReader(): void {
    this.#reader?.close();
    this.#reader = undefined;
  }

  /** Whether etcd has a quorum, and answers a linearizable read. */
  async answers(): Promise<boolean> {
    try {
      await this.etcdctl(['--command-timeout=1s', 'get', '/is-etcd-there']);
      return true;
    } catch (error) {
      // If authentication is enabled, an authentication error also counts as an answer.
      return /user name is empty|permission denied/.test(String(error));
    }
  }

  /** Runs etcdctl with all members as endpoints. @returns what it printed */
  async etcdctl(args: readonly string[], options: { user?: string; input?: string } = {}): Promise<string> {
    const tls = this.#tls;
    const flags = [
      `--endpoints=${this.endpoints.join(',')}`,
      '--dial-timeout=2s',
      ...(tls ? [`--cacert=${tls.ca}`, `--cert=${tls.clientCert}`, `--key=${tls.clientKey}`] : []),
      ...(options.user === undefined ? [] : [`--user=${options.user}`]),
    ];
    const running = run('etcdctl', [...flags, ...args], {
      env: { PATH: process.env['PATH'], ETCDCTL_API: '3' },
      timeout: 30_000,
    });
    // etcdctl may exit before it has read its input. Ignore the error that this causes.
    running.child.stdin?.on('error', () => undefined).end(options.input ?? '');
    return (await running).stdout;
  }

  async leader(): Promise<EtcdMember> {
    const status = JSON.parse(await this.etcdctl(['endpoint', 'status', '-w', 'json'])) as {
      Endpoint: string;
      Status: { leader: bigint; header: { member_id: bigint } };
    }[];
    // JSON.parse rounds the 64-bit member IDs. That is harmless: the leading digits are enough to tell the members
    // apart.
    const url = status.find(({ Status }) => Status.leader === Status.header.member_id)?.Endpoint;
    const leader = this.members.find((member) => member.url === url);
    assert.ok(leader, 'etcd has no leader');
    return leader;
  }

  /** A member that is not the leader. */
  async follower(): Promise<EtcdMember> {
    const leader = await this.leader();
    const follower = this.members.find((member) => member !== leader);
    assert.ok(follower, 'etcd has only one member');
    return follower;
  }

  /** Takes a backup. Works only with a single member. @returns the path of the backup file */
  async save(): Promise<string> {
    const file = join(this.#folder, 'snapshot');
    await this.etcdctl(['snapshot', 'save', file]);
    return file;
  }

  /**
   * Restores a backup, the way an administrator would. Works only if etcd has a single member. That member keeps its
   * address.
   */
  async restore(file: string): Promise<void> {
    const member = this.member(0);
    await member.kill();
    await member.restore(file);
    await this.startAll();
  }

  /** Kills all members and removes their data. */
  async stop(): Promise<void> {
    await this.killAll();
    await rm(this.#folder, { recursive: true, force: true });
  }
}

interface Place {
  readonly name: string;
  readonly client: string;
  readonly peer: string;
}

export class EtcdMember {
  readonly url: string;
  readonly #args: readonly string[];
  #process: ChildProcess | undefined;
  #output = '';

  constructor(place: Place, args: readonly string[]) {
    this.url = place.client;
    this.#args = args;
  }

  /** The tail of this member's log, for use in test failure messages. */
  get output(): string {
    return this.#output;
  }

  start(): void {
    if (this.#process !== undefined) return;
    this.#output = '';
    const child = spawn('etcd', this.#args, { stdio: ['ignore', 'pipe', 'pipe'] });
    this.#process = child;
    for (const stream of [child.stdout, child.stderr]) {
      stream
        .setEncoding('utf8')
        .on('data', (text: string) => (this.#output = (this.#output + text).slice(-20_000)));
    }
    running.add(child);
    child.on('error', (error) => (this.#output += `etcd cannot be started: ${error.message}`));
    child.on('exit', () => running.delete(child));
  }

  /** Replaces the data of this member with a backup. The member must not be running. */
  async restore(file: string): Promise<void> {
    const isForRestore = /^--(name|data-dir|initial-(cluster|cluster-token|advertise-peer-urls))=/;
    const args = this.#args.filter((arg) => isForRestore.test(arg));
    const folder = args.find((arg) => arg.startsWith('--data-dir='))?.slice('--data-dir='.length);
    assert.ok(folder);
    await rm(folder, { recursive: true });
    const env = { PATH: process.env['PATH'], ETCDCTL_API: '3' };
    await run('etcdctl', ['snapshot', 'restore', file, ...args], { env, timeout: 30_000 });
  }

  /** Sends SIGKILL, and waits for the process to exit. */
  async kill(): Promise<void> {
    await this.#end('SIGKILL');
  }

  /** Sends SIGTERM, and waits for the process to exit. */
  async terminate(): Promise<void> {
    await this.#end('SIGTERM');
  }

  /** Sends SIGSTOP. The connections of the member stay open, but the member does not answer. */
  freeze(): void {
    if (this.#process !== undefined) signalChild(this.#process, 'SIGSTOP');
  }

  thaw(): void {
    this.#process?.kill('SIGCONT');
  }

  async #end(signal: NodeJS.Signals): Promise<void> {
    const child = this.#process;
    if (child === undefined) return;
    this.#process = undefined;
    if (child.exitCode !== null || child.signalCode !== null || child.pid === undefined) return;
    const gone = new Promise((resolve) => child.once('exit', resolve));
    child.kill('SIGCONT');
    child.kill(signal);
    await gone;
  }
}

function memberArguments(
  { name, client, peer }: Place,
  cluster: string,
  folder: string,
  tls: ServerTls | undefined,
): readonly string[] {
  return [
    `--name=${name}`,
    `--data-dir=${join(folder, name)}`,
    `--listen-client-urls=${client}`,
    `--advertise-client-urls=${client}`,
    `--listen-peer-urls=${peer}`,
    `--initial-advertise-peer-urls=${peer}`,
    `--initial-cluster=${cluster}`,
    `--initial-cluster-token=${folder}`,
    '--heartbeat-interval=50',
    '--election-timeout=500',
    '--logger=zap',
    '--log-level=warn',
    ...(tls === undefined
      ? []
      : [
          `--cert-file=${tls.serverCert}`,
          `--key-file=${tls.serverKey}`,
          `--trusted-ca-file=${tls.ca}`,
          '--client-cert-auth',
        ]),
  ];
}

/** The processes of running members. They are killed when the test process exits, even if a test has failed. */
const running = new Set<ChildProcess>();
process.on('exit', () => {
  for (const child of running) child.kill('SIGKILL');
});
