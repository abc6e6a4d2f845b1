import type { Socket } from 'node:net';
import { describeError } from '../domain/errors.js';
import type { Milliseconds } from '../domain/time.js';
import { monotonic } from '../util/time/clock.js';
import { sleep } from '../util/time/deadline.js';
import { Carrier, LOGIN_TIMEOUT } from './carrier.js';
import type { LoginHome } from './login/first-backend.js';
import { Opening, type OpeningOwner } from './login/opening.js';
import { CarryObstacle } from './obstacle.js';
import type { RelaySessionSummary } from './orders.js';
import { keepsState } from './state/keeps-state.js';
import { StateEvidence, WINDOW } from './state/evidence.js';
import { readLogin, readState, type CarriedState } from './state/read-state.js';
import type { StoredCodeCache } from './state/code-cache.js';
import type { Backend, BackendOwner } from './wire/backend.js';
import { isSameTarget, sendCancel, type RelayTarget } from './wire/connect.js';
import * as wire from './wire/frames.js';
import { FirstLogin } from './wire/login.js';
import { Pipeline } from './wire/pipeline.js';

const RETRY: Milliseconds = 100;
const ADMIN_SHUTDOWN = '57P01';
const CRASH_SHUTDOWN = '57P02';

export interface SessionHome extends LoginHome {
  readonly codes: StoredCodeCache;
  /** Runs work for which no client waits, a few at a time. */
  later(work: () => Promise<unknown>): void;
  changed(): void;
  carried(): void;
  closed(session: RelaySession, obstacle: CarryObstacle | undefined): void;
}

const obstacleOf = (error: unknown): CarryObstacle =>
  error instanceof CarryObstacle ? error : new CarryObstacle('unreadable', describeError(error));

const isQuery = (chunk: Buffer, sql: string | undefined): boolean =>
  sql !== undefined && chunk.length === sql.length + 6 && chunk.equals(wire.frame('Q', sql));

/**
 * One connection of PgBouncer, and its backend. Bytes pass through as they come. The relay holds the session only while
 * it is idle outside of a transaction, so a client's message goes to exactly one backend, once.
 */
export class RelaySession implements BackendOwner, OpeningOwner, wire.FrameReader {
  readonly id: number;
  /** PgBouncer's key for cancel requests, whichever backend the session has. */
  readonly key: string;
  readonly #home: SessionHome;
  readonly #client: Socket;
  readonly #login: FirstLogin;
  readonly #carrier: Carrier;
  readonly #framer = new wire.Framer(this);
  readonly #pipeline = new Pipeline();
  readonly #evidence = new StateEvidence();
  /** Undefined once the session has its backend. */
  #opening: Opening | undefined;
  #backend: Backend | undefined;
  /** What the client has sent, and no server has seen. Its socket is paused meanwhile. */
  #waiting: Buffer[] = [];
  #waitingSince: Milliseconds = 0;
  /** The ParameterStatus values that the client has. Undefined unless the session is held. */
  #told: ReadonlyMap<string, string> | undefined;
  /** It is valid until the client's next message. */
  #reading: CarriedState | CarryObstacle | undefined;
  /** What the last reading and the last check of the login have found, for the report. */
  readonly #found: {
    state?: CarryObstacle | undefined;
    login?: CarryObstacle | undefined;
    keepsState?: boolean;
  } = {};
  #work: Promise<void> | undefined;
  #attempt: { readonly server: RelayTarget; readonly stop: AbortController } | undefined;
  #cancels: Promise<unknown> | undefined;
  #onRelease: PromiseWithResolvers<void> | undefined;
  #failingSince: Milliseconds | undefined;
  /** Whether its backend is gone, and only `#reading` has its state. */
  #isAdrift = false;
  #turn: 'none' | 'queued' | 'now' = 'none';
  #moves = 0;
  /** Whether the relay wants the session to stop at the end of its transaction. */
  #isWanted = true;
  #wantsReading = false;
  #isClientBetweenMessages = true;
  #hasQuit = false;
  #isClosed = false;

  constructor(id: number, client: Socket, startup: Buffer, home: SessionHome) {
    this.id = id;
    this.#home = home;
    this.#client = client;
    this.#login = new FirstLogin(startup);
    this.#carrier = new Carrier(this.#login);
    if (this.#login.parameters.has('replication')) this.#evidence.doubt = new CarryObstacle('replication');
    this.#opening = new Opening(id, client, this.#login, home, this);
    this.key = this.#opening.key.toString('latin1');
    client.on('data', (chunk: Buffer) => this.#fromClient(chunk));
    client.on('drain', () => this.#backend?.socket.resume());
    client.on('close', () => this.close());
  }

  /** The step that is under way. */
  get work(): Promise<void> | undefined {
    return this.#work;
  }

  /** Since when the relay has held its client's message back. */
  get waitingSince(): Milliseconds | undefined {
    return this.#waiting.length > 0 ? this.#waitingSince : undefined;
  }

  /** Whether a pause or a survey still waits for it. */
  get isUnsettled(): boolean {
    return this.#work !== undefined || (this.#backend !== undefined && this.#needsReading);
  }

  get summary(): RelaySessionSummary {
    const obstacle = this.#doubt ?? this.#found.state ?? this.#found.login;
    const isHeld = this.#backend === undefined || (this.#told !== undefined && !this.isUnsettled);
    return {
      id: this.id,
      user: this.#login.user,
      database: this.#login.database,
      application: this.#backend?.parameters.get('application_name') ?? '',
      server: this.#backend?.server,
      pid: this.#backend?.isOpen === true ? this.#backend.pid : undefined,
      port: this.#backend?.isOpen === true ? this.#backend.socket.localPort : undefined,
      activity: isHeld ? 'held' : this.#isIdle ? 'idle' : 'busy',
      moves: this.#moves,
      keepsState: this.#found.keepsState === true,
      obstacle: obstacle && { reason: obstacle.reason, detail: obstacle.detail },
    };
  }

  get #doubt(): CarryObstacle | undefined {
    return this.#evidence.doubt ?? (this.#pipeline.isUncertain ? new CarryObstacle('protocol') : undefined);
  }

  get #isIdle(): boolean {
    return this.#pipeline.isIdle && this.#framer.isBetweenMessages && this.#isClientBetweenMessages;
  }

  get #mustLeave(): boolean {
    return this.#backend !== undefined && !this.#isServed(this.#backend.server);
  }

  get #needsReading(): boolean {
    return this.#reading === undefined && (this.#wantsReading || this.#home.isPaused || this.#mustLeave);
  }

  #isServed(server: RelayTarget): boolean {
    return this.#home.orders.servers.some((one) => isSameTarget(one, server));
  }

  /** Acts on the current orders. */
  follow(): void {
    const { servers, next } = this.#home.orders;
    if (this.#home.isPaused) this.#failingSince = undefined;
    const from = this.#backend?.isOpen === true && !this.#mustLeave ? [] : servers;
    this.#carrier.keepOnly(next === undefined ? from : [next, ...from]);
    if (this.#attempt !== undefined && !this.#isServed(this.#attempt.server)) this.#attempt.stop.abort();
    this.#opening?.follow();
    this.#advance();
  }

  /** Reads the state now, or at the end of the transaction. Waits only for the former. */
  async survey(): Promise<void> {
    // An obstacle can go away without a message, for example when a function is dropped.
    if (this.#reading instanceof CarryObstacle) this.#reading = undefined;
    this.#wantsReading = this.#reading === undefined;
    this.#found.login = undefined;
    this.#advance();
    await this.#work;
    if (this.#isClosed || this.#opening !== undefined) return;
    await this.#login.again(this.#home.orders.secrets.get(this.#login.user)).catch((error: unknown) => {
      this.#found.login = obstacleOf(error);
    });
  }

  async logInEarly(): Promise<void> {
    const { orders } = this.#home;
    if (orders.next === undefined || this.#isClosed || this.#doubt !== undefined) return;
    if (this.#backend === undefined || isSameTarget(this.#backend.server, orders.next)) return;
    await this.#carrier.prepare(orders.next, orders).catch((error: unknown) => {
      if (obstacleOf(error).reason !== 'server-lost') this.#found.login = obstacleOf(error);
    });
  }

  /** Closes it if it still depends on a server that it should have left. */
  evict(): void {
    if (this.#home.orders.drainFor < Infinity && this.#mustLeave && this.#reading === undefined)
      this.close(new CarryObstacle('busy'));
  }

  /** Returns when the server has taken the request, so that it cannot hit a later statement. */
  async cancel(): Promise<void> {
    if (this.#opening !== undefined || (this.#waiting.length > 0 && this.#told !== undefined))
      await (this.#onRelease ??= Promise.withResolvers()).promise;
    const backend = this.#backend;
    if (backend === undefined || this.#told !== undefined || this.#isClosed) return;
    const sent = sendCancel(backend, this.#home.orders.tls, AbortSignal.timeout(LOGIN_TIMEOUT));
    await (this.#cancels = Promise.allSettled([this.#cancels, sent]).then(() => undefined));
  }

  close(obstacle?: CarryObstacle, farewell = this.#backend?.farewell?.message): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#home.logins.admitted.delete(this.id);
    this.#home.closed(this, obstacle);
    const text = `terminating connection because pgcm cannot carry this session to another server (${obstacle?.message ?? ''})`;
    const last = obstacle === undefined ? farewell : wire.fatal(ADMIN_SHUTDOWN, text.replace(/[^ -~]/g, '?'));
    if (last !== undefined && this.#isClientBetweenMessages && this.#client.writable)
      this.#client.write(last);
    this.#client.destroySoon();
    this.#backend?.close();
    this.#opening?.stop();
    this.#attempt?.stop.abort();
    this.#carrier.keepOnly([]);
    this.#onRelease?.resolve();
  }

  #fromClient(chunk: Buffer): void {
    if (this.#opening !== undefined) {
      this.#opening.inbox.add(chunk);
      return;
    }
    if (!this.#isWanted && this.#waiting.length === 0) {
      this.#send(chunk);
      return;
    }
    if (this.#waiting.push(chunk) === 1) this.#waitingSince = monotonic();
    this.#client.pause();
    this.#advance();
  }

  #send(chunk: Buffer): void {
    if (this.#isClosed) return;
    // PgBouncer wants to keep the connection for another client, as after SET server_lifetime on its console.
    if (isQuery(chunk, this.#home.orders.reset) && this.#framer.isBetweenMessages) {
      this.close();
      return;
    }
    this.#reading = undefined;
    try {
      this.#framer.push(chunk);
    } catch (error) {
      this.close(obstacleOf(error));
      return;
    }
    if (this.#backend?.socket.write(chunk) === false) this.#client.pause();
  }

  window(type: string): number {
    return type === 'd' || type === 'E' || type === 'S' ? 0 : WINDOW;
  }

  read(type: string, body: Buffer, isFirst: boolean, isLast: boolean): void {
    this.#hasQuit ||= type === 'X';
    const done = this.#evidence.read(type, body, isFirst, isLast);
    if (isLast) this.#pipeline.sent(type, done);
  }

  see(type: string, body: Buffer, isWhole: boolean): void {
    this.#pipeline.received(type, type === 'Z' ? String.fromCharCode(body[0] ?? 0) : '');
    if (type === 'Z' && this.#pipeline.isAnswered) this.#evidence.settle();
    else if (type === 'S') this.#evidence.reported(wire.stringsIn(body));
    else if (type === 'E' && this.#moves > 0) {
      // No statement can set currval without changing the sequence. Its loss shows only as this error.
      const fields = wire.fieldsOf(body);
      if (fields.get('C') === '55000' && (!isWhole || /^(?:currval|lastval)/.test(fields.get('R') ?? '')))
        throw new CarryObstacle('sequence-value');
    }
  }

  pass(bytes: Buffer): void {
    const isHeld = this.#told !== undefined;
    this.#isClientBetweenMessages = isHeld || this.#backend?.isBetweenMessages === true;
    if (!this.#client.write(bytes)) this.#backend?.socket.pause();
    if (this.#isWanted && !isHeld) this.#advance();
  }

  ended(error: unknown): void {
    if (error !== undefined) {
      this.close(obstacleOf(error));
      return;
    }
    const code = this.#backend?.farewell?.code ?? ADMIN_SHUTDOWN;
    const isPlanned =
      (this.#home.isPaused || this.#mustLeave) && [ADMIN_SHUTDOWN, CRASH_SHUTDOWN].includes(code);
    if (!isPlanned || this.#hasQuit) {
      this.close();
      return;
    }
    if (this.#told === undefined || this.#reading === undefined) {
      this.close(this.#doubt ?? new CarryObstacle('busy'));
      return;
    }
    this.#isAdrift = true;
    this.#advance();
  }

  /** Takes the next step, unless one is under way. */
  #advance(): void {
    if (this.#isClosed || this.#work !== undefined) return;
    const backend = this.#backend;
    const { isPaused } = this.#home;
    if (backend === undefined) return;
    const { isUncertain } = this.#pipeline;
    // An answer may still come, and must not be taken for one to the relay. So such a session is never borrowed.
    if (isUncertain && this.#isIdle) {
      this.#keep(new CarryObstacle('protocol'));
      if (this.#mustLeave) {
        this.close(this.#doubt);
        return;
      }
      this.#home.changed();
    }
    this.#isWanted = isPaused || this.#mustLeave || this.#wantsReading || this.#told !== undefined;
    if (this.#told === undefined) {
      if (!this.#isWanted || !this.#isIdle || isUncertain) {
        this.#flush();
        return;
      }
      backend.borrow();
      this.#told = new Map(backend.parameters);
    }
    const reading = this.#reading;
    const stays = !this.#mustLeave && !this.#isAdrift;
    if (this.#needsReading) this.#start(this.#read(backend));
    else if (!stays && reading instanceof CarryObstacle) this.close(reading);
    else if (isPaused) this.#home.changed();
    else if (stays) this.#release(backend);
    else if (reading !== undefined && !(reading instanceof CarryObstacle)) this.#leave(backend, reading);
  }

  #start(work: Promise<void>): void {
    this.#work = work
      .catch((error: unknown) => this.close(obstacleOf(error)))
      .then(() => {
        this.#work = this.#attempt = undefined;
        this.#advance();
        this.#home.changed();
      });
  }

  /** Sends what waits, but no new work if the server may be about to become idle. */
  #flush(): void {
    const pipeline = this.#pipeline;
    for (let chunk; (chunk = this.#waiting[0]) !== undefined;) {
      const mayRest = pipeline.isComplete && (!pipeline.isAnswered || pipeline.status === 'I');
      if (this.#isWanted && mayRest && this.#framer.isBetweenMessages) return;
      this.#waiting.shift();
      this.#send(chunk);
    }
    if (this.#backend?.socket.writableNeedDrain === false) this.#client.resume();
  }

  #release(backend: Backend): void {
    // If the backend is ending, `ended` follows.
    if (!backend.isOpen || !backend.giveBack(() => this.#advance())) return;
    for (const [name, value] of backend.parameters) {
      if (this.#told?.get(name) === value) continue;
      this.#evidence.reported([name, value]);
      this.#client.write(wire.frame('S', name, value));
    }
    this.#told = undefined;
    this.#isWanted = this.#wantsReading = false;
    this.#flush();
    this.#onRelease?.resolve();
    this.#onRelease = undefined;
  }

  #choose(): { readonly server: RelayTarget; readonly stop: AbortController } | undefined {
    const { servers } = this.#home.orders;
    const server = servers[this.id % servers.length];
    return (this.#attempt = server && { server, stop: new AbortController() });
  }

  #adopt(backend: Backend): void {
    if (this.#isClosed) {
      backend.close();
      return;
    }
    this.#backend = backend;
    backend.owner = this;
    backend.socket.setKeepAlive({ enable: true, ...this.#home.orders.keepAlive });
    backend.socket.on('drain', () => this.#advance());
  }

  begin(backend: Backend, bytes: Buffer): void {
    this.#opening = undefined;
    this.#adopt(backend);
    this.#pipeline.received('Z', 'I');
    // The client has only the welcome of its pool, so it is told all values.
    this.#told = new Map();
    this.#fromClient(bytes);
  }

  /** Notes how things stand before the client's first statement. A failure costs only the chance to be carried. */
  async meet(backend: Backend, connectQuery: Buffer | undefined): Promise<void> {
    try {
      if (this.#doubt !== undefined) return;
      const { defaults } = await readLogin(backend);
      this.#carrier.defaults = defaults;
      this.#evidence.learn(await this.#home.codes.atLogin(backend, this.#login.database));
      if (connectQuery !== undefined) this.#evidence.read('Q', connectQuery, true, true);
    } catch (error) {
      if (backend.isOpen) this.#evidence.doubt = obstacleOf(error);
    }
  }

  async #read(backend: Backend): Promise<void> {
    await this.#cancels;
    const source = { backend, login: this.#login, evidence: this.#evidence, codes: this.#home.codes };
    this.#keep(this.#doubt ?? (await readState(source).catch(obstacleOf)));
  }

  #keep(reading: CarriedState | CarryObstacle): void {
    this.#reading = reading;
    this.#found.state = reading instanceof CarryObstacle ? reading : undefined;
    this.#found.keepsState = keepsState(reading);
    this.#wantsReading = false;
  }

  /** A session whose client waits moves at once. The others take turns, so that they do not delay it. */
  #leave(old: Backend, state: CarriedState): void {
    if (this.#waiting.length > 0 || this.#turn === 'now') {
      this.#start(this.#move(old, state));
      return;
    }
    if (this.#turn === 'queued') return;
    this.#turn = 'queued';
    this.#home.later(async () => {
      this.#turn = 'now';
      this.#advance();
      this.#turn = 'none';
      await this.#work;
    });
  }

  async #move(old: Backend, state: CarriedState): Promise<void> {
    const { orders } = this.#home;
    const attempt = this.#choose();
    const since = (this.#failingSince ??= monotonic());
    this.#isAdrift = true;
    old.close();
    try {
      if (attempt === undefined) throw new CarryObstacle('server-lost');
      const { backend, hasUnnamed } = await this.#carrier.carry(
        state,
        attempt.server,
        orders,
        attempt.stop.signal,
      );
      if (!backend.isOpen) throw new CarryObstacle('server-lost');
      if (backend.parameters.get('server_encoding') !== old.parameters.get('server_encoding')) {
        backend.close();
        throw new CarryObstacle('not-restored', 'server_encoding');
      }
      this.#adopt(backend);
      this.#evidence.moved(state, hasUnnamed);
      this.#failingSince = undefined;
      this.#isAdrift = false;
      this.#moves += 1;
      this.#home.carried();
    } catch (error) {
      if (obstacleOf(error).reason !== 'server-lost' || monotonic() - since > orders.patience) throw error;
      await sleep(RETRY, (attempt?.stop ?? new AbortController()).signal);
    }
  }
}
