// What pgcm does to the data directory and the processes of the fake PostgreSQL. Each step takes time, so a fault can
// interrupt it.
import { describeError, hasCode, PgcmError } from '../../../src/domain/errors.js';
import type {
  Comparison,
  CopyProgress,
  Duty,
  Fitness,
  OldPrimary,
  Recovery,
  Server,
  NewTimeline,
  ServerState,
  ServerWork,
  StoppedPrimary,
  Upstream,
} from '../../../src/domain/server.js';
import type { Configurator } from '../../../src/domain/operations/spec.js';
import type { KeptCommits } from '../../../src/domain/replication/lost-wal.js';
import { barrierAround } from '../../../src/domain/replication/synchronous-names.js';
import type { TimelineSwitch } from '../../../src/domain/replication/wal-position.js';
import { abortError, sleep, untilAborted } from '../../../src/util/time/deadline.js';
import { until } from '../../../src/util/time/until.js';
import { Process, type Host, type World } from '../world/world.js';
import { askOnce, Session, type Login } from './postgres-sessions.js';
import { Data, FLUSHES, positionOf, Postmaster } from './postgres.js';
import type { ServerProcess } from '../../../src/domain/checks/server-access.js';

/** The limits of src/adapters/postgres/. */
const LIMITS = { start: 5_000, promotion: 60_000, fast: 60_000, immediate: 500, stall: 1_000, margin: 250 };

/** The setting that needs a restart. */
export const AT_START = 'shared_buffers';

/** What outlives `pgcm supervise` on a database host. */
export class Installation {
  readonly host: Host;
  data: Data | undefined;
  starts = 0;
  provenRun: string | undefined;
  note: { readonly boots: number; readonly checkpoint: TimelineSwitch | undefined } | undefined;
  kept: KeptCommits | undefined;
  #postmaster: Postmaster | undefined;
  /** pgcm's state files. */
  readonly #files = new Map<string, unknown>();

  constructor(host: Host) {
    this.host = host;
  }

  get postmaster(): Postmaster | undefined {
    return this.#postmaster?.process.state === 'dead' ? undefined : this.#postmaster;
  }

  launch(world: World, data: Data, inRecovery = true): Postmaster {
    this.starts += 1;
    return (this.#postmaster = new Postmaster(new Process(world, this.host, 'postgres'), data, inRecovery));
  }

  file<T>(
    world: World,
    name: string,
  ): { read(): Promise<T | undefined>; write(value: T | undefined): Promise<void> } {
    return {
      read: () => world.current.sleep(0.2).then(() => this.#files.get(name) as T | undefined),
      write: async (value) => {
        await world.current.sleep(world.span(0.5, 30) + FLUSHES.file * this.host.flush);
        await world.current.untilDiskWorks();
        this.#files.set(name, value);
      },
    };
  }
}

export class FakeServer implements Server, OldPrimary {
  readonly archive = {
    run: (_standing: unknown, signal: AbortSignal): Promise<void> => untilAborted(signal),
  };
  readonly oldPrimary: OldPrimary = this;
  readonly stoppedPrimary: StoppedPrimary = {
    note: {
      read: () => {
        const { note, host } = this.#own;
        return Promise.resolve(note?.boots === host.boots ? note.checkpoint : undefined);
      },
      write: (checkpoint) =>
        Promise.resolve(void (this.#own.note = { boots: this.#own.host.boots, checkpoint })),
    },
    lastCheckpoint: async (signal) => {
      await this.#spend(1, 10, signal);
      const { timeline = 0, end = 1 } = this.#own.data?.last ?? {};
      return { timeline, position: positionOf(end - 1) };
    },
    cleanShutdown: async (signal) => {
      await this.#spend(1, 10, signal);
      const { shutdown } = this.#own.data ?? {};
      return shutdown && { timeline: shutdown.timeline, position: positionOf(shutdown.end - 1) };
    },
    receivedBy: ({ address }, timeline, signal) =>
      askOnce(
        { ...this.#login, address },
        ({ inRecovery, data }) =>
          inRecovery && data.last.timeline <= timeline ? positionOf(data.last.end) : undefined,
        signal,
      ),
    start: (signal) => this.#start(undefined, false, signal),
  };
  run: string | undefined;
  readonly #own: Installation;
  readonly #login: Login;
  #target = '';

  constructor(own: Installation, login: Login) {
    this.#own = own;
    this.#login = login;
  }

  async look(signal: AbortSignal): Promise<ServerState> {
    await this.#spend(0.1, 1, signal);
    const { postmaster, data } = this.#own;
    this.run = postmaster && String(this.#own.starts);
    if (postmaster !== undefined) return { kind: 'running', isGuarded: true };
    if (data === undefined) return { kind: 'empty' };
    return data.isUnfinished
      ? { kind: 'unfinished', isIntact: false }
      : { kind: 'stopped', systemIdentifier: data.system };
  }

  async create(signal: AbortSignal): Promise<string> {
    await this.#spend(100, 500, signal);
    if (this.#own.data !== undefined) throw new PgcmError('refused', 'the data directory is not empty');
    return (this.#own.data = new Data('7000000000000000001')).system;
  }

  async copy(
    from: Upstream,
    onProgress: (progress: CopyProgress) => void,
    signal: AbortSignal,
  ): Promise<void> {
    const data = await this.#fetch(from, signal, () => onProgress({ copied: 1, total: 2 }));
    this.#requireStopped();
    this.#own.data = data;
  }

  async rewind(from: Upstream, signal: AbortSignal): Promise<void> {
    const old = this.#requireStopped();
    this.#own.data = await this.#fetch(from, signal, () => old && (old.isUnfinished = true));
  }

  /** The simulated primary never removes WAL. */
  fetchWal(): Promise<'none'> {
    return Promise.resolve('none');
  }

  async compare({ address, name }: Upstream, signal: AbortSignal): Promise<Comparison> {
    try {
      const last = await askOnce(this.#login, ({ data }) => data.last, signal);
      const fits = await askOnce({ ...this.#login, address }, ({ data }) => data.has(last), signal);
      return fits ? { kind: 'fits' } : { kind: 'differs', why: `the data has WAL that ${name} never had` };
    } catch (error) {
      if (!hasCode(error, 'unavailable', 'timed-out')) throw error;
      return { kind: 'unknown', why: describeError(error) };
    }
  }

  start(from: Upstream | undefined, signal: AbortSignal): Promise<void> {
    return this.#start(from, true, signal);
  }

  async #start(from: Upstream | undefined, inRecovery: boolean, signal: AbortSignal): Promise<void> {
    await this.#spend(10, 60, signal);
    const data = this.#requireStopped();
    if (data === undefined || data.isUnfinished) throw new PgcmError('conflict', 'there is no usable data');
    [data.names, data.upstream] = [barrierAround([]), from?.address];
    const postmaster = this.#own.launch(this.#login.world, data, inRecovery);
    const isReady = (): boolean => {
      if (postmaster !== this.#own.postmaster) throw new PgcmError('unavailable', 'PostgreSQL has died');
      return postmaster.state === 'running';
    };
    await until(isReady, { what: 'starting PostgreSQL', every: 10, limit: LIMITS.start }, signal);
  }

  async follow(from: Upstream | undefined, signal: AbortSignal): Promise<void> {
    const [{ postmaster }, address] = [this.#own, from?.address];
    if (postmaster?.state === 'starting') postmaster.data.upstream = address;
    else await this.#work(FLUSHES.setting, (server) => server.follow(address), signal);
  }

  checkpoint(signal: AbortSignal): Promise<void> {
    return this.#work(FLUSHES.checkpoint, () => undefined, signal);
  }

  work(): Promise<ServerWork> {
    return Promise.resolve({ mark: this.#own.postmaster?.effort ?? 0 });
  }

  #work(flushes: number, work: (server: Postmaster) => void, signal: AbortSignal): Promise<void> {
    const session = new Session(this.#login);
    return session.work(flushes, work, signal).finally(session.wire.close);
  }

  async promote(timeline: number, signal: AbortSignal, shutdown?: number): Promise<NewTimeline> {
    const session = new Session({ ...this.#login, timeout: LIMITS.promotion });
    try {
      const stream = await session.query(({ receiver }) => receiver, signal);
      const hasEnded = (): boolean => stream?.isStreaming !== true || !stream.wire.isOpen;
      if (shutdown !== undefined)
        await until(
          hasEnded,
          { what: 'waiting for the shutdown', every: 1, limit: shutdown + LIMITS.margin },
          signal,
        );
      await session.work(
        0,
        (server) => (server.inRecovery ? server.promote(timeline) : undefined),
        signal,
        LIMITS.promotion,
      );
      return await session.query((server) => ({ position: positionOf(server.write().end) }), signal);
    } finally {
      session.wire.close();
    }
  }

  async stop(mode: 'fast' | 'immediate', signal: AbortSignal): Promise<void> {
    const { postmaster } = this.#own;
    if (postmaster === undefined) return;
    if (mode === 'fast') await this.#shutDown(postmaster, LIMITS.fast, LIMITS.stall, '', signal);
    const least = postmaster.process.state === 'frozen' ? LIMITS.immediate : 1;
    await this.#spend(least, least + 20, signal);
    if (this.#own.postmaster === postmaster) postmaster.process.note('is stopped immediately');
    postmaster.process.kill();
  }

  async untilReplayed(target: string, limit: number, signal: AbortSignal): Promise<boolean> {
    const { end } = await askOnce(this.#login, (server) => server.write(), signal);
    const hasIt = ({ senders }: Postmaster): boolean =>
      [...senders].some(({ receiver, flushed = 0 }) => receiver.name === target && flushed >= end);
    return until(
      () => askOnce(this.#login, hasIt, signal),
      { what: 'waiting for the replay', every: 50, limit },
      signal,
    );
  }

  async drain(target: string, signal: AbortSignal, primary?: Upstream): Promise<void> {
    const address = primary?.address ?? this.#login.address;
    await askOnce({ ...this.#login, address }, (server, backend) => server.commit(backend), signal);
    this.#target = target;
  }

  async shutDown(limit: number, signal: AbortSignal): Promise<boolean> {
    const { postmaster } = this.#own;
    if (postmaster === undefined) return false;
    await this.#shutDown(postmaster, limit, limit / 4, this.#target, signal);
    await this.stop('immediate', signal);
    return postmaster.hasShutDown;
  }

  process(): Promise<ServerProcess> {
    const { postmaster, data } = this.#own;
    const state = postmaster?.state ?? 'starting';
    return Promise.resolve({
      phase: state === 'running' ? 'ready' : state,
      role: postmaster?.inRecovery === false ? 'primary' : 'standby',
      system: data?.system ?? '',
      streams: postmaster?.receiver?.isStreaming === true,
      hasWalsender: (postmaster?.senders.size ?? 0) > 0,
    });
  }

  writtenTimeline(): Promise<number> {
    return Promise.resolve(this.#own.data?.last.timeline ?? 0);
  }

  recovery(): Promise<Recovery> {
    return Promise.resolve(this.#own.postmaster?.state === 'starting' ? 'replays' : 'none');
  }

  hasWal(position: bigint): Promise<boolean> {
    return Promise.resolve(positionOf(this.#own.data?.last.end ?? 0) >= position);
  }

  keepSettings(duty: Duty, signal: AbortSignal): Promise<void> {
    const from = duty.role === 'standby' ? duty.from : undefined;
    return askOnce(
      this.#login,
      (server) => {
        if (from !== undefined && server.inRecovery) server.follow(from.address);
      },
      signal,
    );
  }

  // The fake has no holes in its WAL, and no roles, slots, logs or settings that could be wrong.
  readonly compareReplay = (): Promise<Comparison> => Promise.resolve({ kind: 'fits' });
  readonly prepare = (): Promise<void> => Promise.resolve();
  readonly keepSlots = (): Promise<void> => Promise.resolve();
  readonly keepReady = (): void => undefined;
  readonly whyDied = (): Promise<undefined> => Promise.resolve(undefined);
  readonly fitness = (): Promise<Fitness> => Promise.resolve({});
  readonly replacing = <T>(work: () => Promise<T>): Promise<T> => work();

  /** After `patience`, ends the walsenders, except the one for `spared`. */
  async #shutDown(
    postmaster: Postmaster,
    limit: number,
    patience: number,
    spared: string,
    signal: AbortSignal,
  ): Promise<void> {
    const { process, senders } = postmaster;
    process.after(0, () => void postmaster.shutDown());
    process.after(patience, () =>
      senders.forEach((one) => one.receiver.name !== spared && postmaster.endSender(one)),
    );
    await until(() => process.state === 'dead', { what: 'stopping PostgreSQL', every: 3, limit }, signal);
  }

  /** Reads the data of another server. That takes a while, and fails if the connection breaks meanwhile. */
  async #fetch({ address }: Upstream, signal: AbortSignal, onBegin: () => void): Promise<Data> {
    const session = new Session({ ...this.#login, address });
    try {
      await session.query(() => undefined, signal);
      onBegin();
      await this.#spend(100, 3_000, signal);
      return await session.query(
        ({ data: { system, wal, configuration } }) =>
          Object.assign(new Data(system, [...wal]), { configuration }),
        signal,
      );
    } finally {
      session.wire.close();
    }
  }

  #requireStopped(): Data | undefined {
    if (this.#own.postmaster !== undefined) throw new PgcmError('conflict', 'PostgreSQL runs: stop it first');
    return this.#own.data;
  }

  async #spend(least: number, most: number, signal: AbortSignal): Promise<void> {
    if ((await sleep(this.#login.world.span(least, most), signal)) === 'aborted')
      throw abortError(signal, 'PostgreSQL');
  }
}

export function configuratorOf(own: Installation, login: Login): Configurator {
  const pending = (one: Readonly<Record<string, string>> = {}, other = one): readonly string[] =>
    one[AT_START] === other[AT_START] ? [] : [AT_START];
  return {
    revision: () => Promise.resolve(own.data?.configuration.revision ?? 0),
    async apply(wanted) {
      await login.world.current.sleep(login.world.span(1, 30));
      if (own.data !== undefined && own.data.configuration.revision <= wanted.revision)
        own.data.configuration = wanted;
    },
    check: ({ settings }) =>
      Promise.resolve({ pending: pending(own.data?.configuration.settings, settings), warnings: [] }),
    overridden: () => Promise.resolve([]),
    reload: (signal) => askOnce(login, (server) => server.reload(), signal),
    facts: (signal) =>
      askOnce(
        login,
        ({ settings, data }) => ({
          pending: pending(settings, data.configuration.settings),
          lowered: [],
          isOldProgram: false,
        }),
        signal,
      ),
  };
}
