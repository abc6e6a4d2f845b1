import { escapeIdentifier, escapeLiteral } from 'pg';
import { newClient, type Login, type NewClient } from '../../adapters/postgres/client/login.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import { describeError, PgcmError } from '../../domain/errors.js';
import type { ImportSide, ImportSource } from '../../domain/operations/import.js';
import type { Milliseconds } from '../../domain/time.js';

export const [ident, literal] = [escapeIdentifier, escapeLiteral];

/** The name of pgcm's schema, publication and subscription, and of its role in the cluster. */
export const OWN = 'pgcm_import';

export const LOGIN_LIMIT: Milliseconds = 15_000;

/** Both sides must print values alike. With row_security off, a policy causes an error instead of hiding rows. */
const SETTINGS = `SET row_security = off; SET TimeZone = 'UTC'; SET lc_monetary = 'C'; SET synchronous_commit = on;
  SET default_transaction_read_only = off; SET quote_all_identifiers = off;`;

/** Some statements have passwords, and none may fire an imported event trigger. */
const AS_SUPERUSER = `SET log_statement = none; SET log_min_duration_statement = -1; SET log_min_duration_sample = -1;
  SET log_transaction_sample_rate = 0; SET log_min_messages = panic; SET track_activities = off;
  SET pg_stat_statements.track = 'none'; SET session_replication_role = replica;`;

type ServerLogin = Omit<Login, 'database'>;

export function sourceLogin(
  { host, port, user, tls, authority }: ImportSource,
  password: string,
): ServerLogin {
  const ca = authority === '' ? undefined : Buffer.from(authority);
  return { host, port, user, password, tls: tls === 'disable' ? undefined : { mode: tls, ca } };
}

export const clusterLogin = ({ local }: ServerOptions): ServerLogin => ({ ...local, host: local.socketDir });

/** The advice of a failed login names the options for the cluster's own servers. */
export const describeLogin = (error: unknown): string =>
  describeError(error)
    .replace('postgres-tls-ca', 'sslrootcert in the URI')
    .replace('postgres-tls', 'sslmode');

/** One side of an import. It keeps one session in each database, so that nobody logs in while clients wait. */
export class ImportServer {
  readonly side: ImportSide;
  readonly login: ServerLogin;
  /** The application_name of its sessions. */
  readonly tag: string;
  readonly #sessions = new Map<string, NewClient & { readonly ready: Promise<unknown> }>();
  #isClosed = false;

  constructor(side: ImportSide, login: ServerLogin, tag: string) {
    this.side = side;
    this.login = login;
    this.tag = tag;
  }

  get title(): string {
    return this.side === 'source' ? `the source ${this.login.host}` : 'the cluster';
  }

  /** @returns the rows of the last statement. Several statements form one transaction, and take no values. */
  rows<R>(database: string, sql: string, ...values: readonly unknown[]): Promise<readonly R[]> {
    return this.#ask(database, false, sql, values);
  }

  /** @returns the first column */
  async list<T = string>(
    database: string,
    sql: string,
    ...values: readonly unknown[]
  ): Promise<readonly T[]> {
    return (await this.rows<object>(database, sql, ...values)).map((row) => Object.values(row)[0] as T);
  }

  async value<T = string>(
    database: string,
    sql: string,
    ...values: readonly unknown[]
  ): Promise<T | undefined> {
    return (await this.list<T | null>(database, sql, ...values))[0] ?? undefined;
  }

  async has(database: string, from: string, ...values: readonly unknown[]): Promise<boolean> {
    return (await this.value<boolean>(database, `SELECT EXISTS (SELECT FROM ${from})`, ...values)) === true;
  }

  async version(database: string): Promise<number> {
    return Number(await this.value(database, `SELECT current_setting('server_version_num')::int / 10000`));
  }

  /** Runs a command of the replication protocol, in a session of its own. */
  command<R>(database: string, command: string): Promise<readonly R[]> {
    return this.#ask(database, true, command, []);
  }

  /** Ends the sessions. Later statements open new ones. */
  disconnect(): void {
    for (const session of this.#sessions.values()) session.close();
    this.#sessions.clear();
  }

  close(): void {
    this.#isClosed = true;
    this.disconnect();
  }

  async #ask<R>(
    database: string,
    isReplication: boolean,
    sql: string,
    values: readonly unknown[],
  ): Promise<readonly R[]> {
    if (this.#isClosed) throw new PgcmError('aborted', 'the import was interrupted');
    const key = `${isReplication} ${database}`;
    const session = this.#sessions.get(key) ?? this.#open(database, isReplication);
    this.#sessions.set(key, session);
    try {
      await session.ready;
      return [await session.client.query(sql, [...values])].flat().at(-1)?.rows as R[];
    } catch (error) {
      throw new PgcmError('unavailable', `${this.title}, database ${database}: ${describeLogin(error)}`);
    }
  }

  #open(database: string, isReplication: boolean): NewClient & { readonly ready: Promise<unknown> } {
    const made = newClient(
      { ...this.login, database },
      {
        connectionTimeoutMillis: LOGIN_LIMIT,
        keepAlive: true,
        keepAliveInitialDelayMillis: LOGIN_LIMIT,
        ...(isReplication && { replication: 'database' }),
      },
    );
    // The next statement reports a lost connection.
    made.client.on('error', () => undefined);
    const settings = `${SETTINGS} ${this.side === 'cluster' ? AS_SUPERUSER : ''} SET application_name = ${literal(this.tag)}`;
    return { ...made, ready: made.connect().then(() => made.client.query(settings)) };
  }
}

export type ImportServers = Readonly<Record<ImportSide, ImportServer>>;

/** One database, in the direction in which its changes flow. */
export interface Flow {
  readonly database: string;
  readonly slot: string;
  readonly from: ImportServer;
  readonly to: ImportServer;
}

export const reversed = (flow: Flow): Flow => ({ ...flow, from: flow.to, to: flow.from });

export const onBoth = <T>({ from, to }: Flow, ask: (server: ImportServer) => Promise<T>): Promise<[T, T]> =>
  Promise.all([ask(from), ask(to)]);

const MOST_NAMED = 8;

export const some = (names: readonly string[]): string =>
  names.slice(0, MOST_NAMED).join(', ') +
  (names.length > MOST_NAMED ? ` and ${names.length - MOST_NAMED} more` : '');
