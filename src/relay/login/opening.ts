import { randomBytes } from 'node:crypto';
import type { Socket } from 'node:net';
import { describeError } from '../../domain/errors.js';
import { CONNECT_QUERY_MARK } from '../../domain/relay/connect-query.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { sleep } from '../../util/time/deadline.js';
import { statement, SYNC } from '../state/questions.js';
import type { Backend } from '../wire/backend.js';
import type { RelayTarget } from '../wire/connect.js';
import { fatal, fieldsOf, frame, int32 } from '../wire/frames.js';
import { needsAnswer, type Authenticator, type FirstLogin } from '../wire/login.js';
import { stampOf, type LoginGuess } from './desk.js';
import { FirstBackend, lossOf, type LoginHome } from './first-backend.js';
import { Inbox } from './inbox.js';
import { Placeholders, type LoginSettings } from './placeholders.js';
import { CANNOT_CONNECT_NOW, CONNECTION_FAILURE, LoginRefusal } from './refusal.js';

/** PgBouncer takes a connection at once, or closes it within a third of a second. */
const CLAIM_TIMEOUT: Milliseconds = 1_000;
/** A change between a login and its stamp would go unnoticed for this long. */
const GUESS_LIFETIME: Milliseconds = 30_000;

const NONE: LoginSettings = new Map();
const READY = frame('Z', Buffer.from('I'));

/**
 * A message after the login makes PgBouncer discard the connection, unless a waiting client has taken it already. So
 * no client gets an old refusal, or the connection whose placeholder is that of the pool's welcome.
 */
const NOW_OR_NEVER = Buffer.concat([READY, frame('S', 'integer_datetimes', 'on')]);

const reportOf = (settings: Iterable<readonly [string, string]>): Buffer[] =>
  Array.from(settings, (setting) => frame('S', ...setting));

/** The session for which an opening works. */
export interface OpeningOwner {
  /** Looks at a new backend, which will then run this connect_query. It may be replaced before `begin`. */
  meet(backend: Backend, connectQuery: Buffer | undefined): Promise<void>;
  /** The backend is idle and borrowed. `bytes` is the beginning of what the client has sent. */
  begin(backend: Backend, bytes: Buffer): void;
}

/** A connection of PgBouncer, up to its client's first message. docs/developers/relay.md explains the steps. */
export class Opening {
  /** The key for cancel requests. */
  readonly key = randomBytes(8);
  readonly inbox: Inbox;
  readonly #id: number;
  readonly #client: Socket;
  readonly #login: FirstLogin;
  readonly #home: LoginHome;
  readonly #owner: OpeningOwner;
  readonly #pool: string;
  /** The order `startup` as it was at first, so that all backends of a session are alike. */
  readonly #ordered: readonly (readonly [string, string])[];
  readonly #closed = new AbortController();
  readonly #first: FirstBackend;
  readonly #claimed: PromiseWithResolvers<void> = Promise.withResolvers();
  #answering: Promise<unknown> | undefined;
  #connectQuery: Buffer | undefined;
  #prepared: Backend | undefined;
  #guess: LoginGuess | undefined;
  #isWelcomed = false;

  constructor(id: number, client: Socket, login: FirstLogin, home: LoginHome, owner: OpeningOwner) {
    this.#id = id;
    this.#client = client;
    this.#login = login;
    this.#home = home;
    this.#owner = owner;
    this.#pool = `${login.user}\0${login.database}`;
    this.#ordered = Object.entries(home.orders.startup ?? {});
    this.#first = new FirstBackend(id, home, this.#closed.signal);
    this.inbox = new Inbox(client, this.#closed.signal);
    void this.#run();
  }

  follow(): void {
    this.#first.follow();
  }

  stop(): void {
    this.#closed.abort();
  }

  async #run(): Promise<void> {
    const { logins } = this.#home;
    try {
      await this.#open();
    } catch (error) {
      logins.admitted.delete(this.#id);
      await this.#first.drop();
      await this.#refuse(error);
    } finally {
      this.#claim();
    }
  }

  async #open(): Promise<void> {
    const { logins } = this.#home;
    let refusal: LoginRefusal | undefined;
    const defaults = await this.#admit().catch(async (error: unknown) => {
      // A failed login would make the pool's other clients wait or fail. Without a welcome, it has none that could work.
      const known = logins.defaults.get(this.#pool);
      if (!(error instanceof LoginRefusal) || known === undefined) throw error;
      refusal = error;
      logins.admitted.delete(this.#id);
      await this.#answering;
      await this.#first.drop();
      return known;
    });
    const placeholders = new Placeholders(defaults, this.#home.orders.tracked ?? []);
    const welcome = [frame('R', int32(0)), ...reportOf(placeholders.report), frame('K', this.key)];
    this.#client.write(Buffer.concat([...welcome, NOW_OR_NEVER]));
    this.#isWelcomed = true;
    logins.unclaimed.set(this.#pool, this.#claimed.promise);
    const settings = await this.#hear(placeholders, defaults);
    if ((await this.inbox.peek('X')) !== undefined) this.stop();
    this.#closed.signal.throwIfAborted();
    this.#claim();
    if (refusal !== undefined) throw refusal;
    let backend: Backend;
    do
      backend = await this.#first.patiently((server, signal) =>
        this.#serve(settings, defaults, server, signal),
      );
    while (this.#home.isPaused || backend !== this.#first.backend);
    this.#first.release();
    this.#owner.begin(backend, this.inbox.bytes);
  }

  /** Makes the first login. @returns what it reports without a client's settings */
  async #admit(): Promise<LoginSettings> {
    const { logins } = this.#home;
    const earlier = logins.unclaimed.get(this.#pool);
    if (earlier !== undefined) await Promise.race([earlier, sleep(CLAIM_TIMEOUT, this.#closed.signal)]);
    this.#closed.signal.throwIfAborted();
    const { mostSessions = Infinity } = this.#home.orders;
    if (!logins.hasRoom(this.#login.database, mostSessions)) {
      const text = `too many sessions on this host: host-sessions allows ${mostSessions}. Run pgcm status`;
      throw new LoginRefusal('53300', text);
    }
    logins.admitted.set(this.#id, this.#login.database);
    const defaults = await this.#first.patiently(async (server, signal) => {
      this.#guess = await this.#tryGuess(server, signal);
      return this.#guess?.defaults ?? new Map((await this.#logIn(NONE, server, signal)).parameters);
    });
    if (this.#isReplication) return defaults;
    logins.defaults.set(this.#pool, defaults);
    const { backend } = this.#first;
    if (backend !== undefined && this.#home.orders.leavesSlots === true)
      await logins.slots.requireRoom(backend);
    return defaults;
  }

  /** PgBouncer puts such a client's settings into the startup message. */
  get #isReplication(): boolean {
    return this.#login.parameters.has('replication');
  }

  #guessKey({ host, port }: RelayTarget): string {
    return `${host} ${port} ${this.#startup(NONE).toString('latin1')}`;
  }

  async #tryGuess(server: RelayTarget, signal: AbortSignal): Promise<LoginGuess | undefined> {
    const { guesses } = this.#home.logins;
    const key = this.#guessKey(server);
    const guess = guesses.get(key);
    if (guess === undefined) return undefined;
    if (monotonic() < guess.until) {
      const stamp = await this.#logIn(guess.settings, server, signal).then(stampOf, (error: unknown) => {
        // PostgreSQL refuses a setting with one of these classes. This client may not have asked for it.
        if (!(error instanceof LoginRefusal && /^(?:0A|22|42|55|58)/.test(error.code))) throw error;
      });
      if (stamp === guess.stamp) return guess;
    }
    guesses.delete(key);
    return undefined;
  }

  #startup(settings: LoginSettings): Buffer {
    return this.#login.startupWith([...this.#ordered, ...settings]);
  }

  async #logIn(settings: LoginSettings, server: RelayTarget, signal: AbortSignal): Promise<Backend> {
    await this.#answering;
    const startup = this.#startup(settings);
    if (this.#login.progress === 'none' && !this.#isWelcomed)
      return this.#first.logIn(server, startup, signal, (backend) => this.#throughBouncer(backend));
    // SCRAM cannot begin again. PgBouncer repeats a login that is closed, and its clients go on waiting.
    if (this.#login.progress !== 'done') throw new Error('the server went away during the login');
    const authenticate = await this.#again();
    if (authenticate === undefined) {
      const text = `pgcm cannot log in as "${this.#login.user}" with the startup parameters, because PgBouncer's list of users lacks its password. Run pgcm status`;
      throw new LoginRefusal('28000', text);
    }
    return this.#first.logIn(server, startup, signal, () => authenticate);
  }

  #again(): Promise<Authenticator | undefined> {
    return this.#login.again(this.#home.orders.secrets.get(this.#login.user)).catch(() => undefined);
  }

  /** AuthenticationOk is held back, because PostgreSQL checks limits and privileges after it. */
  #throughBouncer(backend: Backend): Authenticator {
    const answer = async (): Promise<void> => {
      const body = await this.inbox.peek('p');
      if (body === undefined) throw new Error('a password was expected');
      this.inbox.remove(body);
      this.#login.answered(body);
      backend.socket.write(frame('p', body));
    };
    return (request) => {
      this.#login.asked(request);
      if (request.readInt32BE() !== 0) this.#client.write(frame('R', request));
      if (needsAnswer(request)) this.#answering = answer().catch(() => this.stop());
      return undefined;
    };
  }

  /** Answers what PgBouncer sends on its own. @returns the client's settings */
  async #hear(placeholders: Placeholders, defaults: LoginSettings): Promise<LoginSettings> {
    let query = await this.inbox.peek('Q');
    if (query?.toString('latin1').startsWith(CONNECT_QUERY_MARK) === true) {
      this.inbox.remove(query);
      this.#connectQuery = query;
      // If this backend is of no use, the next one runs the query.
      const backend = this.#first.with(this.#startup(NONE));
      if (backend !== undefined) await this.#prepare(backend).catch(() => undefined);
      const changed = [...(backend?.parameters ?? [])].filter(
        ([name, value]) => defaults.get(name) !== value,
      );
      this.#client.write(Buffer.concat([...reportOf(changed), NOW_OR_NEVER]));
      query = await this.inbox.peek('Q');
    }
    const passed = query && placeholders.read(query.toString('latin1', 0, query.length - 1));
    if (query === undefined || passed === undefined) return NONE;
    this.inbox.remove(query);
    this.#client.write(Buffer.concat([...Array<Buffer>(passed.statements).fill(frame('C', 'SET')), READY]));
    if (passed.refusal !== undefined) throw passed.refusal;
    return passed.settings;
  }

  /** Gets a backend that has the client's settings from its start, so that RESET and a move keep them. */
  async #serve(
    settings: LoginSettings,
    defaults: LoginSettings,
    server: RelayTarget,
    signal: AbortSignal,
  ): Promise<Backend> {
    const plain = this.#first.with(this.#startup(NONE));
    let backend = this.#first.with(this.#startup(settings));
    // Without a key, the settings that PostgreSQL reports are set as PgBouncer would. The client is told of a RESET.
    const isUsual = settings.keys().every((name) => defaults.has(name));
    if (backend === undefined && isUsual && plain !== undefined && (await this.#again()) === undefined)
      backend = plain;
    if (backend === undefined) {
      const mayGuess = settings.size > 0 && this.#connectQuery === undefined && !this.#isReplication;
      const guess = mayGuess && (plain === undefined ? this.#guess : await guessFrom(plain));
      backend = await this.#logIn(settings, server, signal);
      const { guesses } = this.#home.logins;
      if (guess === undefined || guess === false) guesses.delete(this.#guessKey(server));
      else guesses.set(this.#guessKey(server), { ...guess, settings });
    }
    await this.#prepare(backend);
    if (settings.size > 0 && (backend === plain || this.#connectQuery !== undefined)) {
      const { error } = await this.#ask(
        backend,
        statement(SET, JSON.stringify(Object.fromEntries(settings))),
        SYNC,
      );
      if (error !== undefined)
        throw new LoginRefusal(
          error,
          `invalid value in the startup parameters ${[...settings.keys()].join(', ')}`,
        );
    }
    this.#login.startup = this.#startup(backend === plain ? NONE : settings);
    return backend;
  }

  async #prepare(backend: Backend): Promise<void> {
    if (this.#prepared === backend) return;
    this.#prepared = backend;
    await this.#owner.meet(backend, this.#connectQuery);
    if (!backend.isOpen) throw lossOf(backend, new Error('the server has closed the connection'));
    // PgBouncer ignores an error of this query, too.
    if (this.#connectQuery !== undefined) await this.#ask(backend, frame('Q', this.#connectQuery));
  }

  #ask(backend: Backend, ...messages: readonly Buffer[]): ReturnType<Backend['ask']> {
    return backend.ask(messages).catch((error: unknown) => {
      throw lossOf(backend, error);
    });
  }

  #claim(): void {
    const { unclaimed } = this.#home.logins;
    if (unclaimed.get(this.#pool) === this.#claimed.promise) unclaimed.delete(this.#pool);
    this.#claimed.resolve();
  }

  /** PgBouncer passes an error on only as the answer to a client's own message, or to the login that makes its welcome. */
  async #refuse(error: unknown): Promise<void> {
    if (this.#isWelcomed) await this.inbox.fill().catch(() => undefined);
    const isClosed = this.#closed.signal.aborted;
    this.stop();
    // The rest is read and dropped. If PgBouncer could not write, it would not read the error.
    this.#client.resume();
    if (isClosed) this.#client.end();
    else if (!(error instanceof LoginRefusal))
      this.#client.end(fatal(CANNOT_CONNECT_NOW, `pgcm cannot log in: ${describeError(error)}`));
    // With that SQLSTATE, PgBouncer would keep its clients waiting, and try again without a break.
    else if (error.code === CANNOT_CONNECT_NOW && !this.#isWelcomed)
      this.#client.end(fatal(CONNECTION_FAILURE, fieldsOf(error.response.subarray(5)).get('M') ?? ''));
    else this.#client.end(error.response);
  }
}

const SET = 'SELECT pg_catalog.set_config(key, value, false) FROM pg_catalog.json_each_text($1)';

async function guessFrom(plain: Backend): Promise<LoginGuess | undefined> {
  const defaults = new Map(plain.parameters);
  const stamp = await stampOf(plain);
  return stamp === undefined
    ? undefined
    : { settings: NONE, defaults, stamp, until: monotonic() + GUESS_LIFETIME };
}
