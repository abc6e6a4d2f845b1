// pgcm's interfaces to a running PostgreSQL, on connections to the fake.
import type { Address } from '../../../src/domain/address.js';
import { slotOf } from '../../../src/domain/replication/entitlement.js';
import { describeError, hasCode, PgcmError } from '../../../src/domain/errors.js';
import type { WalSender } from '../../../src/domain/checks/inspection.js';
import type { LocalRoles, LoginProbes } from '../../../src/domain/replication/local-role.js';
import type { Postgres } from '../../../src/domain/postgres.js';
import type {
  ReplicationControl,
  ReplicationSession,
  ReplicationSnapshot,
  TestRow,
} from '../../../src/domain/replication/replication.js';
import type { PrimaryProbe, RouteProbe } from '../../../src/domain/routing/route-probe.js';
import type { AdmissionProbes, LocalClients } from '../../../src/domain/checks/serving.js';
import { standbysNeededBy } from '../../../src/domain/replication/synchronous-names.js';
import { until } from '../../../src/util/time/until.js';
import { listens } from '../../../src/util/net/listens.js';
import { Wire } from '../world/network.js';
import type { World } from '../world/world.js';
import {
  FLUSHES,
  NotAccepting,
  placeOf,
  positionOf,
  POSTGRES_PORT,
  STATUS_INTERVAL,
  type Backend,
  type Postmaster,
} from './postgres.js';
import { whileAdvancing } from '../../../src/util/time/advancing.js';
import type { AccessFailure } from '../../../src/domain/checks/server-access.js';
import { reported } from '../../../src/domain/problems/members/reports.js';

/** It runs in PostgreSQL. */
type Query<T> = (server: Postmaster, backend: Backend) => T | Promise<T>;

/** How long pgcm lets another session keep the advisory lock. */
const LOCK_HOLDER_GRACE = 2_000;

export class Session {
  readonly wire: Wire<Postmaster>;
  readonly #timeout: number;
  readonly #isProbe: boolean;
  #hasAnswered = false;

  /** @param onEnd called if the server ends a session that has worked */
  constructor({ world, address, timeout, isProbe = false }: Login, onEnd?: () => void) {
    this.wire = new Wire(world, address, POSTGRES_PORT);
    this.#timeout = timeout;
    this.#isProbe = isProbe;
    this.wire.onEnd = () => this.#hasAnswered && onEnd?.();
  }

  async query<T>(work: Query<T>, signal: AbortSignal, limit = this.#timeout): Promise<T> {
    const { wire } = this;
    try {
      const result = await wire.ask(
        (server) => work(server, server.backendOf(wire, this.#isProbe)),
        limit,
        signal,
      );
      this.#hasAnswered = true;
      return result;
    } catch (error) {
      wire.close();
      throw error;
    }
  }

  /** Like `Connection.work`. The statement takes effect after its flushes, unless its backend was terminated. */
  async work<T>(flushes: number, work: Query<T>, signal: AbortSignal, stall = 5 * this.#timeout): Promise<T> {
    let seen: Postmaster | undefined;
    const slowly: Query<T> = async (server, backend) => {
      seen = server;
      await server.process.flush(flushes);
      if (!server.backends.has(backend.wire))
        throw new PgcmError('unavailable', 'the backend was terminated');
      return work(server, backend);
    };
    const advancing = { what: 'PostgreSQL', gauge: () => seen?.effort, stall };
    return whileAdvancing(advancing, signal, (on) => this.query(slowly, on, Infinity));
  }
}

export interface Login {
  readonly world: World;
  readonly address: string;
  readonly timeout: number;
  readonly isProbe?: boolean;
}

/** A query on a new connection. */
export function askOnce<T>(login: Login, work: Query<T>, signal: AbortSignal, limit?: number): Promise<T> {
  const session = new Session(login);
  return session.query(work, signal, limit).finally(session.wire.close);
}

/** Queries on a connection that stays open, and is opened again if necessary. */
export function kept(login: Login, onEnd?: () => void): Session['query'] {
  let session: Session | undefined;
  return (work, signal, limit) => {
    if (session?.wire.isOpen !== true) session = new Session(login, onEnd);
    return session.query(work, signal, limit);
  };
}

const receives = ({ receiver }: Postmaster): boolean => receiver?.isStreaming === true;
const timelineOf = ({ inRecovery, data }: Postmaster): number => (inRecovery ? 0 : data.last.timeline);

export function localRoles(login: Login, onEnd: () => void): LocalRoles {
  const [role, disk] = [kept(login, onEnd), kept(login)];
  return {
    async read(signal) {
      try {
        return await role((server) => {
          const { inRecovery, data } = server;
          return {
            ...{ kind: 'answered' as const, system: data.system, inRecovery, timeline: timelineOf(server) },
            ...{ position: positionOf(data.last.end), receives: receives(server), clockAhead: 0, lag: 0 },
            received: receives(server) ? data.last.timeline : 0,
            ...(receives(server) && { sender: { host: data.upstream ?? '', port: POSTGRES_PORT } }),
          };
        }, signal);
      } catch (error) {
        if (signal.aborted) throw error;
        return { kind: 'failed', ...failureOf(error) };
      }
    },
    flush: (limit, signal) => disk(({ process }) => process.untilDiskWorks(), signal, limit),
    standbys: (signal) =>
      role(({ names, senders }) => {
        const streaming = [...senders].filter(({ state }) => state === 'streaming');
        return { names, streaming: streaming.map(({ receiver }) => receiver.name) };
      }, signal),
    catalogLocker: () => Promise.resolve(undefined),
    endOwnSessions: () => Promise.resolve(),
    close: () => undefined,
  };
}

/** The simulated server has no locks, and is late only while it is frozen. */
function failureOf(error: unknown): AccessFailure {
  if (error instanceof NotAccepting) return { cause: 'not-accepting' };
  return { cause: hasCode(error, 'timed-out') ? 'stuck' : 'closed' };
}

export function loginProbes(login: Login): LoginProbes {
  const attempt: LoginProbes['login'] = (limit, signal) =>
    askOnce(login, () => undefined, signal, limit).catch((error: unknown) => {
      if (signal.aborted) throw error;
      return failureOf(error);
    });
  return {
    login: attempt,
    isFrozen: async (limit, signal) => (await attempt(limit, signal))?.cause === 'stuck',
    explain: (error) => Promise.resolve(failureOf(error)),
    endOrphans: () => Promise.resolve(),
  };
}

function sendersOf(server: Postmaster): readonly WalSender[] {
  const needed = standbysNeededBy(server.names);
  return [...server.senders].map((sender) => ({
    ...{ name: sender.receiver.name, address: sender.receiver.wire.client.host.address, state: sender.state },
    syncState: placeOf(sender) === 0 ? 'async' : placeOf(sender) <= needed ? 'sync' : 'potential',
    lag: sender.flushed === undefined ? undefined : Number(positionOf(server.data.last.end - sender.flushed)),
    stale: undefined,
  }));
}

export function localPostgres(login: Login, onEnd: () => void): Postgres {
  const ask = kept(login, onEnd);
  return {
    state: (signal) => ask(({ inRecovery }) => ({ inRecovery }), signal),
    probe: (signal) =>
      ask(
        ({ inRecovery, takesWrites, data }) => ({ inRecovery, takesWrites, timeline: data.last.timeline }),
        signal,
      ),
    replication: (signal) => ask((server) => ({ receiving: receives(server), lag: 0 }), signal),
    senders: (signal) => ask(sendersOf, signal),
    inspect: (signal) =>
      askOnce(
        login,
        (server) => ({
          ...{ systemIdentifier: server.data.system, inRecovery: server.inRecovery, transactions: [] },
          ...{ timeline: server.data.last.timeline, receiving: receives(server), senders: sendersOf(server) },
        }),
        signal,
      ),
    checkpoint: (signal) =>
      askOnce(
        login,
        ({ process }) => process.sleep(login.world.span(10, 1_000) + FLUSHES.checkpoint * process.host.flush),
        signal,
        Infinity,
      ),
    terminate: () => Promise.resolve([]),
    endSessions: () => Promise.resolve([]),
    dataDirectory: (signal) => ask(() => '/data', signal),
  };
}

function snapshotOf({ inRecovery, names, data, senders }: Postmaster): ReplicationSnapshot {
  if (inRecovery) throw new PgcmError('refused', 'recovery is in progress');
  const walsenders = [...senders].map((sender) => {
    const { pid, state, receiver, sent, flushed, repliedAt } = sender;
    return {
      ...{ pid, started: '', name: receiver.name, address: receiver.wire.client.host.address, state },
      ...{ slot: slotOf(receiver.name), place: placeOf(sender), reply: String(repliedAt) },
      ...{ sent: positionOf(sent), flushed: flushed === undefined ? undefined : positionOf(flushed) },
    };
  });
  return { names, flushed: positionOf(data.last.end), statusInterval: STATUS_INTERVAL, walsenders };
}

export function replicationControl(login: Login): ReplicationControl {
  return {
    keepReady: () => undefined,
    connect: (signal) => replicationSession(login, signal),
    lookAnew: (signal) => askOnce(login, snapshotOf, signal),
    testRow: (signal) => testRow(login, signal),
  };
}

async function replicationSession(login: Login, first: AbortSignal): Promise<ReplicationSession> {
  let isEnded = false;
  const session = new Session(login, () => (isEnded = true));
  const among = ({ backends }: Postmaster, pids: readonly number[]): readonly Backend[] =>
    [...backends.values()].filter(({ pid, waiting }) => pids.includes(pid) && waiting !== undefined);
  return {
    identity: await session.query(
      (server) => ({
        inRecovery: server.inRecovery,
        system: server.data.system,
        timeline: timelineOf(server),
      }),
      first,
    ),
    get ended() {
      return isEnded;
    },
    async lock(signal) {
      const patientUntil = login.world.now + LOCK_HOLDER_GRACE;
      const take: Query<boolean> = (server, backend) => {
        if (server.locker !== undefined && login.world.now > patientUntil) server.terminate(server.locker);
        return (server.locker ??= backend) === backend;
      };
      await until(() => session.query(take, signal), { what: 'taking the lock', every: 50 }, signal);
    },
    look: (signal) => session.query(snapshotOf, signal),
    async setNames(names, signal) {
      await session.work(FLUSHES.setting, ({ data }) => (data.names = names), signal);
      await session.query((server) => {
        server.process.note(`synchronous_standby_names = '${names.replace(/(pgcm_barrier, )+/, '..., ')}'`);
        server.reload();
      }, signal);
    },
    keepGate: () => Promise.resolve(),
    waiting: (pids, signal) =>
      session.query((server) => new Set(among(server, pids).map(({ pid }) => pid)), signal),
    writeRecord: (signal) => session.work(FLUSHES.commit, (server) => void server.write(), signal),
    end: ({ pid }, signal) =>
      session.query(
        (server) => [...server.senders].some((one) => one.pid === pid && server.endSender(one)),
        signal,
      ),
    cancel: (pids, signal) =>
      session.query(
        (server) => among(server, pids).forEach((backend) => server.release(backend, false)),
        signal,
      ),
    close: session.wire.close,
  };
}

async function testRow(login: Login, first: AbortSignal): Promise<TestRow> {
  const session = new Session(login);
  const row = {
    pid: await session.query((_, { pid }) => pid, first),
    acknowledged: true,
    async commit(signal: AbortSignal): Promise<void> {
      await session.query(() => undefined, signal);
      row.acknowledged = false;
      const onAnswer = (): void => void (row.acknowledged = true);
      const never = new AbortController().signal;
      const commit: Query<boolean> = (server, backend) =>
        server.process.flush(FLUSHES.commit).then(() => server.commit(backend));
      session.query(commit, never, Infinity).then(onAnswer, onAnswer);
    },
    close: session.wire.close,
  };
  return row;
}

export function localClients(login: Login): LocalClients {
  const remote = ({ backends, host }: Postmaster): readonly Backend[] =>
    [...backends.values()].filter(({ wire }) => wire.client.host !== host);
  return {
    hasNewLogin: (within, signal) =>
      askOnce(
        login,
        (server) => remote(server).some(({ since }) => login.world.now - since < within),
        signal,
      ),
    endProbes: (signal) =>
      askOnce(
        login,
        (server) => remote(server).forEach((one) => one.isProbe && server.terminate(one)),
        signal,
      ),
    waitingCommits: (signal) =>
      askOnce(
        login,
        ({ backends }) =>
          [...backends.values()].flatMap(({ pid, waiting }) =>
            waiting ? `${pid} ${waiting.record.end}` : [],
          ),
        signal,
      ),
  };
}

export function admissionProbes(login: Login): AdmissionProbes {
  return {
    whyClosed: async ({ address, port }, _logsIn, signal) =>
      (await listens(address, port, 1_000, signal))
        ? undefined
        : { refusal: reported('admission-port-closed', [], { address, port }) },
    // No simulated fault makes a member compare logins.
    tryLogin: () => Promise.resolve('unknown'),
    admits: async ({ address }, signal) =>
      (await loginProbes({ ...login, address }).login(login.timeout, signal)) === undefined,
  };
}

/** The probe of a proxy. `find` keeps its connection, so that it notices at once when PostgreSQL dies. */
export function routeProbe(
  world: World,
  timeout: number,
  onEnd?: (address: Address) => void,
): RouteProbe & PrimaryProbe {
  let open: { readonly address: Address; readonly session: Session } | undefined;
  const isPrimary: Query<boolean> = ({ inRecovery }) => !inRecovery;
  return {
    takesWrites: (address, signal) => askOnce({ world, address, timeout }, isPrimary, signal),
    async find(address, signal) {
      if (open?.address !== address || !open.session.wire.isOpen) {
        open?.session.wire.close();
        open = {
          address,
          session: new Session({ world, address, timeout, isProbe: true }, () => onEnd?.(address)),
        };
      }
      try {
        if (await open.session.query(isPrimary, signal)) return { kind: 'writes' };
        return { kind: 'read-only', why: `PostgreSQL at ${address} accepts no writes` };
      } catch (error) {
        if (signal.aborted) throw error;
        const kind =
          error instanceof NotAccepting ? 'rejects' : hasCode(error, 'timed-out') ? 'silent' : 'gone';
        return { kind, why: describeError(error) };
      }
    },
  };
}
