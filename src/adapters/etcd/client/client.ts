import { randomBytes } from 'node:crypto';
import { ClusterClient, KVClient, LeaseClient } from 'etcd3/lib/rpc.js';
import { events } from '../../../domain/events.js';
import type { Log } from '../../../domain/log.js';
import type { Revision } from '../../../domain/routing/route.js';
import type { Limit, Milliseconds } from '../../../domain/time.js';
import { runWithDeadline } from '../../../util/time/deadline.js';
import { spanOf, withSpan } from '../../../util/time/limits.js';
import type { Pem } from '../../../util/crypto/certificates.js';
import { succeeds } from '../../../util/outcomes.js';
import { isOwnAddress, parseEndpoints, hostOf } from './endpoint.js';
import { MemberFailure, memberFailure, ifDenied } from './failure.js';
import { Keyspace, nameOf, type KeyValue, type Range, type Txn } from './kv.js';
import {
  answers,
  moveLeader,
  requireLeader,
  rollOf,
  standingOf,
  testWrite,
  untilCurrent,
  type Roll,
  type Standing,
  type LeaderWish,
} from './leader.js';
import { EtcdConnection, type Limits } from './member.js';
import { EtcdConnections } from './members.js';
import { readingTogether } from './read-together.js';
import { ClusterGate, type Replacements } from './replaced.js';
import { SHORTEST_KEEP_ALIVE, type ServiceName } from './rpc.js';
import { openWatch, type Change, type WatchStream } from './watch-stream.js';

export interface EtcdOptions {
  /** `http://host:port`, `https://host:port` or `host:port`. An etcd member on this host is tried first. */
  readonly endpoints: readonly string[];
  /** A prefix for every key. */
  readonly namespace: string;
  /** The time limit for one call, including retries on other etcd members. `EtcdPace` stretches it. */
  readonly timeout: Limit;
  readonly dialTimeout: Limit;
  readonly keepAliveTime: Milliseconds;
  readonly keepAliveTimeout: Milliseconds;
  readonly tls?: Pem | undefined;
  readonly auth?: { readonly user: string; readonly password: string } | undefined;
  /** Only for an etcd that `pgcm recover` can replace. */
  readonly replacements?: Replacements | undefined;
  /** Gets each list of the members' URLs. With this option, a list of fewer than three is read again at each choice. */
  readonly onMembers?: (urls: readonly string[]) => Promise<void>;
}

export interface ReadResult {
  readonly kvs: readonly KeyValue[];
  /** The revision of etcd at the time of the read. */
  readonly revision: Revision;
}

export interface TxnResult {
  readonly succeeded: boolean;
  readonly revision: Revision;
}

export interface EtcdCall {
  readonly service: ServiceName;
  readonly method: string;
  readonly request: object;
  /** Describes the call in error messages. Example: `add a member`. */
  readonly what: string;
  /** If true, the call is sent only to the etcd leader. The leader must be among the endpoints. */
  readonly byLeader?: boolean;
  /** Replaces the usual time limit, for a call that takes longer. */
  readonly timeout?: Limit;
}

/** A lease's id is an int64. */
export type LeaseId = bigint;

export const newLeaseId = (): LeaseId => (randomBytes(8).readBigUInt64BE() >> 1n) | 1n;

export interface LeaseTime {
  readonly remaining: Milliseconds;
  /** The full TTL of the lease. Each renewal resets `remaining` to this value. */
  readonly granted: Milliseconds;
  /** The Raft term of etcd: a number that increases with each leader election. */
  readonly term: bigint;
}

/**
 * Creates a client. It does not connect until it is first used.
 * @throws PgcmError with the code `usage` for invalid endpoints or certificates
 */
export function createEtcd(options: EtcdOptions, log: Log): Etcd {
  if (options.keepAliveTime < SHORTEST_KEEP_ALIVE) {
    log.warn(
      events.configWarning,
      { option: 'etcd-keep-alive-time' },
      'this value is too short. pgcm uses 5s instead, because etcd disconnects clients whose keepalive pings are less than 5s apart',
    );
  }
  const gate = options.replacements && new ClusterGate(options.replacements);
  const open = (urls: readonly string[]): readonly EtcdConnection[] =>
    parseEndpoints(urls, options.tls).map((endpoint) => new EtcdConnection(endpoint, { ...options, gate }));
  const all = open(options.endpoints);
  // Try the local etcd member first, because it stays reachable during a network failure.
  const isLocal = (member: EtcdConnection): boolean => isOwnAddress(hostOf(member.url));
  const members = [...all.filter(isLocal), ...all.filter((member) => !isLocal(member))];
  return new Etcd(
    new EtcdConnections(members, options.timeout, log, open, options.onMembers),
    new Keyspace(options.namespace),
    options.timeout,
  );
}

/**
 * The etcd client for the code in src/adapters/etcd/stores/. In this file, a "member" is an etcd server. Every call has a
 * deadline. If a member does not answer, the client tries another member. However, a write that is not safe to retry is
 * sent only once. Calls throw PgcmError with the code `unavailable`, `timed-out`, `aborted` or `in-doubt`. The code
 * `in-doubt` means that a write got no answer, so etcd may or may not have applied it.
 */
export class Etcd {
  readonly timeout: Limit;
  readonly #members: EtcdConnections;
  readonly #keyspace: Keyspace;
  readonly #readTogether = readingTogether<ReadResult>((ranges) => this.#readAll(ranges));

  constructor(members: EtcdConnections, keyspace: Keyspace, timeout: Limit) {
    this.timeout = timeout;
    this.#members = members;
    this.#keyspace = keyspace;
  }

  /** The name to use in messages, such as `etcd (http://10.77.0.11:2379)`. */
  get name(): string {
    return this.#members.name;
  }

  /** A client for another namespace. Both use the same connections, so closing one closes both. */
  within(namespace: string): Etcd {
    return new Etcd(this.#members, new Keyspace(namespace), this.timeout);
  }

  /** A linearizable read: it returns what a majority of the members has stored. */
  async read(range: Range, signal: AbortSignal, timeout = this.timeout): Promise<ReadResult> {
    return this.#members.repeatable(
      whatIsRead(range),
      signal,
      (member, limits) => this.#range(member, range, limits),
      timeout,
    );
  }

  /**
   * Like `read`, but batches simultaneous reads into one etcd call.
   * `timeout` only limits how long this caller waits. The batched etcd call always uses `this.timeout`.
   */
  async readTogether(range: Range, signal: AbortSignal, timeout = this.timeout): Promise<ReadResult> {
    return runWithDeadline(
      `${this.name}: ${whatIsRead(range)}`,
      withSpan(timeout, this.#members.pace.limit(spanOf(timeout))),
      signal,
      () => this.#readTogether(range),
    );
  }

  async get(key: string, signal: AbortSignal): Promise<{ kv: KeyValue | undefined; revision: Revision }> {
    const { kvs, revision } = await this.read({ key }, signal);
    return { kv: kvs[0], revision };
  }

  getPrefix(prefix: string, signal: AbortSignal): Promise<ReadResult> {
    return this.read({ prefix }, signal);
  }

  /** @returns the revision of the write. @throws the same errors as `txn()` */
  async put(key: string, value: string | Buffer, signal: AbortSignal, lease?: LeaseId): Promise<Revision> {
    const put = { put: key, value, ...(lease === undefined ? {} : { lease }) };
    const { revision } = await this.txn({ compare: [], then: [put] }, signal);
    return revision;
  }

  /**
   * Runs the operations in `then` if all conditions in `compare` are true.
   * @throws PgcmError with the code `in-doubt` (the write might have been applied), or any error that `read()` can
   * throw
   */
  async txn(txn: Txn, signal: AbortSignal): Promise<TxnResult> {
    return this.#members.once(
      describe(txn),
      signal,
      (member, limits) => this.#range(member, { key: keyOf(txn) }, limits),
      (member, limits) => this.#txn(member, txn, limits),
    );
  }

  /**
   * Like `txn()`, but only for transactions that are safe to apply twice. If an answer is lost, the transaction is
   * retried, so this call never fails with `in-doubt`. `succeeded` describes only the last attempt. It can be false
   * even if etcd applied an earlier attempt.
   */
  async repeatableTxn(txn: Txn, signal: AbortSignal): Promise<TxnResult> {
    return this.#members.repeatable(describe(txn), signal, (member, limits) =>
      this.#txn(member, txn, limits),
    );
  }

  /**
   * Creates a lease. This client chooses the id, so that the call can be retried if its answer is lost.
   * `ttl` is the requested TTL in seconds. etcd may grant a different TTL.
   */
  async grantLease(
    ttl: number,
    signal: AbortSignal,
    id = newLeaseId(),
  ): Promise<{ id: LeaseId; ttl: number }> {
    return this.#members.repeatable('grant a lease', signal, async (member, limits) => {
      const granted = await new LeaseClient(member.within(limits))
        .leaseGrant({ ID: id.toString(), TTL: ttl })
        .catch(ignoring('lease already exists'));
      return { id, ttl: Number(granted?.TTL ?? ttl) };
    });
  }

  /** @returns the new time to live in seconds, or 0 if the lease no longer exists */
  async keepAlive(id: LeaseId, signal: AbortSignal): Promise<number> {
    return this.#members.repeatable(`keep lease ${id.toString(16)} alive`, signal, (member, limits) =>
      keepAlive(member, id, limits),
    );
  }

  /** Returns the remaining time of a lease, or undefined if the lease does not exist. */
  async leaseTimeToLive(id: LeaseId, signal: AbortSignal): Promise<LeaseTime | undefined> {
    const what = `read the remaining time of lease ${id.toString(16)}`;
    return this.#members.repeatable(what, signal, async (member, limits) => {
      const found = await new LeaseClient(member.within(limits))
        .leaseTimeToLive({ ID: id.toString() })
        .catch(ignoring('requested lease not found'));
      if (found === undefined || Number(found.TTL) < 0) return undefined;
      const term = BigInt(found.header.raft_term);
      return { remaining: Number(found.TTL) * 1_000, granted: Number(found.grantedTTL) * 1_000, term };
    });
  }

  /** Revokes a lease, which deletes its keys. Succeeds even if the lease no longer exists. */
  async revokeLease(id: LeaseId, signal: AbortSignal): Promise<void> {
    await this.#members.repeatable(`revoke lease ${id.toString(16)}`, signal, (member, limits) =>
      new LeaseClient(member.within(limits))
        .leaseRevoke({ ID: id.toString() })
        .catch(ignoring('requested lease not found')),
    );
  }

  /**
   * Watches keys, beginning at revision `from`. The watch runs on the member that the client currently uses. Prefer
   * `follow` (watch.ts), because `follow` also recovers from failures.
   * @throws MemberFailure in the same cases as `openWatch()`
   */
  watch(
    request: { readonly range: Range; readonly from: Revision },
    onChanges: (changes: readonly Change[]) => void,
    signal: AbortSignal,
  ): Promise<WatchStream> {
    return openWatch(this.#members.current, this.#keyspace, request, onChanges, {
      signal,
      timeout: spanOf(this.timeout),
    });
  }

  /**
   * Calls `listener` when the client switches to another member. The caller should then reopen its watches on the new
   * member.
   * @returns a function that removes the listener
   */
  onMove(listener: (url: string) => void): () => void {
    return this.#members.onMove(listener);
  }

  /**
   * Discovers new etcd members, and then chooses the member for the next calls. The member on this host is the best
   * choice. The member on the host of the PostgreSQL primary is the last choice, because a failure of that host would
   * take the member down just when pgcm needs etcd for the failover.
   */
  async chooseMember(primary: string | undefined, signal: AbortSignal): Promise<void> {
    await this.#members.update(signal, listedUrls);
    const rank = (host: string): number => (isOwnAddress(host) ? 0 : host === primary ? 2 : 1);
    // The role of a proxy may not read this key. The refusal shows just as well that the member answers.
    await this.#members.prefer(rank, signal, (member, limits) =>
      this.#range(member, { key: '/' }, limits).catch(ifDenied),
    );
  }

  /**
   * If the etcd member on this host is the leader, transfers the leadership to another member.
   * @returns the name of the new leader, or undefined if the leadership was not transferred
   */
  async moveLeader(
    signal: AbortSignal,
    wish: LeaderWish = { avoid: [], onlyIfBetter: false },
  ): Promise<string | undefined> {
    const { current } = this.#members;
    if (!isOwnAddress(hostOf(current.url))) return undefined;
    // A member answers this call even if etcd has no quorum. So do not use `#members.repeatable()` here: that method
    // records every answer in `heardAt`, which would wrongly suggest that etcd works.
    const limits = { signal, timeout: spanOf(this.timeout) };
    return moveLeader(current, limits, wish, {
      allAnswer: async () => (await this.silentMembers(this.timeout, signal)).length === 0,
      standings: (urls) =>
        this.#members.askAll(urls, (member) =>
          untilCurrent(member, limits).then(() => standingOf(member, limits)),
        ),
    });
  }

  /** Asks the known members, and those at these URLs. Leaves out whoever does not answer within `timeout`. */
  standings(
    urls: readonly string[],
    timeout: Limit,
    signal: AbortSignal,
  ): Promise<readonly (Standing & { readonly url: string })[]> {
    return this.#members.askAll(urls, async (member) => ({
      ...(await standingOf(member, { signal, timeout: spanOf(timeout) })),
      url: member.url,
    }));
  }

  /** Like `standings`, but members whose disks hang answer too. */
  rollCall(urls: readonly string[], limits: Limits): Promise<readonly Roll[]> {
    return this.#members.askAll(urls, (member) => rollOf(member, limits));
  }

  /** Makes the same members write to their disks. Calls `onStored` for each one that has done so. */
  async testWrites(urls: readonly string[], onStored: (url: string) => void, limits: Limits): Promise<void> {
    await this.#members.askAll(urls, (member) => testWrite(member, limits).then(() => onStored(member.url)));
  }

  /** The URLs of the members that do not answer within `timeout`. Works even without quorum. */
  silentMembers(timeout: Limit, signal: AbortSignal): Promise<readonly string[]> {
    return this.#members.silent((member) => answers(member, { signal, timeout: spanOf(timeout) }));
  }

  /**
   * Sends any request of etcd's API. Use it if this class has no method for the request. The request must be safe to
   * retry.
   */
  call<T>({ service, method, request, what, byLeader, timeout }: EtcdCall, signal: AbortSignal): Promise<T> {
    const send = async (member: EtcdConnection, limits: Limits): Promise<T> => {
      if (byLeader === true) await requireLeader(member, limits);
      return member.within(limits).exec<T>(service, method, request);
    };
    return this.#members.repeatable(what, signal, send, timeout);
  }

  /** Reads etcd's member list now. @returns whether this client has learnt of a new member */
  async discover(limits: Limits): Promise<boolean> {
    const before = this.#members.size;
    await this.#members.discover(limits, listedUrls);
    return this.#members.size > before;
  }

  knows(url: string): boolean {
    return this.#members.has(url);
  }

  /** Lets the option `replacements` learn what the etcd at this URL replaces. @returns whether it may be used */
  meet(url: string, timeout: Limit, signal: AbortSignal): Promise<boolean> {
    return succeeds(this.#members.askOne(url, (member) => member.meet({ signal, timeout: spanOf(timeout) })));
  }

  /** Call this when etcd has been replaced. The read finds the new cluster, and so ends the watches on the old one. */
  moveTo(url: string, key: string): void {
    this.#members.add([url]);
    this.#members.forgetList();
    this.read({ key }, this.closed).catch(() => undefined);
  }

  /** The time of etcd's last answer to any call, including lease renewals. Undefined until the first answer. */
  get heardAt(): Milliseconds | undefined {
    return this.#members.heardAt;
  }

  /** The URL of the etcd member that the client currently uses. */
  get url(): string {
    return this.#members.current.url;
  }

  /** `close()` aborts this signal, and sets its `reason` to a PgcmError. */
  get closed(): AbortSignal {
    return this.#members.closed;
  }

  /**
   * Cancels all calls and watches, and stops renewing leases. However, gRPC cannot cancel a pending connection
   * attempt. If the host does not answer, that attempt keeps the process alive for up to two minutes. So a program that
   * must exit immediately has to call process.exit.
   */
  close(): void {
    this.#members.close();
  }

  async #readAll(ranges: readonly Range[]): Promise<readonly ReadResult[]> {
    const { closed } = this.#members;
    const [only, ...others] = ranges;
    if (only !== undefined && others.length === 0) return [await this.read(only, closed)];
    // One transaction is linearizable, like a normal read.
    return this.#members.repeatable(ranges.map(whatIsRead).join(', '), closed, async (member, limits) => {
      const success = ranges.map((range) => ({ request_range: this.#rangeRequest(range) }));
      const { header, responses } = await new KVClient(member.within(limits)).txn({ compare: [], success });
      const revision = BigInt(header.revision);
      return responses.map(({ response_range: { kvs } }) => ({
        kvs: kvs.map((kv) => this.#keyspace.parse(kv)),
        revision,
      }));
    });
  }

  #rangeRequest(range: Range): ReturnType<Keyspace['range']> & { keys_only: boolean } {
    const keysOnly = 'keysOnly' in range && (range.keysOnly ?? false);
    return { ...this.#keyspace.range(range), keys_only: keysOnly };
  }

  async #range(member: EtcdConnection, range: Range, limits: Limits): Promise<ReadResult> {
    const { kvs, header } = await new KVClient(member.within(limits)).range(this.#rangeRequest(range));
    return { kvs: kvs.map((kv) => this.#keyspace.parse(kv)), revision: BigInt(header.revision) };
  }

  async #txn(member: EtcdConnection, txn: Txn, limits: Limits): Promise<TxnResult> {
    const { succeeded, header } = await new KVClient(member.within(limits)).txn(this.#keyspace.txn(txn));
    return { succeeded, revision: BigInt(header.revision) };
  }
}

async function keepAlive(member: EtcdConnection, id: LeaseId, limits: Limits): Promise<number> {
  const stream = await new LeaseClient(member.within(limits)).leaseKeepAlive();
  return member.exchange<number>(limits, (resolve, reject) => {
    stream.on('data', ({ TTL }) => {
      resolve(Number(TTL));
      stream.end();
    });
    // Keep this listener even after the answer has arrived: cancelling the stream also emits an 'error' event.
    stream.on('error', (error) => reject(memberFailure(member.url, error)));
    stream.on('end', () =>
      reject(new MemberFailure('no-answer', member.url, 'etcd closed the stream before it answered')),
    );
    stream.write({ ID: id.toString() });
    return () => stream.cancel();
  });
}

function ignoring(text: string): (error: unknown) => undefined {
  return (error) => {
    if (!(error instanceof MemberFailure && error.message.includes(text))) throw error;
  };
}

/**
 * Before `txn()` writes, it may read a key to test that the etcd member answers. This function chooses the key from
 * those in the transaction, because pgcm might not have permission to read other keys.
 */
function keyOf({ compare, then }: Txn): string {
  const operation = then[0];
  const written = operation === undefined ? undefined : 'put' in operation ? operation.put : operation.delete;
  return compare[0]?.key ?? written ?? '/';
}

const whatIsRead = (range: Range): string => `get ${nameOf(range)}`;

function describe({ then }: Txn): string {
  return then.map((op) => ('put' in op ? `put ${op.put}` : `delete ${op.delete}`)).join(', ') || 'compare';
}

async function listedUrls(member: EtcdConnection, limits: Limits): Promise<readonly string[]> {
  const { members } = await new ClusterClient(member.within(limits)).memberList({});
  return members.flatMap(({ clientURLs }) => clientURLs);
}
