import type { SessionTally } from '../relay/lanes.js';
import type { Milliseconds } from '../time.js';

/** A connection of a client, to PgBouncer or to PostgreSQL itself. */
export interface ListedClient {
  /** The proxy-id, or the member for a direct client. */
  readonly host: string;
  /** `pooled`, `session`, `read-only` or `direct`. */
  readonly endpoint: string;
  readonly role: string;
  readonly database: string;
  readonly application: string;
  /** `local` on a Unix socket. */
  readonly address: string;
  readonly port: number;
  readonly tls: boolean;
  /** `waiting` for PgBouncer, or a state of pg_stat_activity. */
  readonly state: string;
  /** `pool`, a wait event of PostgreSQL such as `Lock:tuple`, or empty. */
  readonly wait: string;
  /** How long the client has been in this state. PgBouncer does not know that of an idle client. */
  readonly elapsed: Milliseconds | undefined;
  /** The backend that serves the client now. */
  readonly member: string | undefined;
  readonly pid: number | undefined;
}

type Connection = Omit<ListedClient, 'host' | 'endpoint' | 'member' | 'pid' | 'elapsed'>;

/** A row of pg_stat_activity. */
export interface ClientBackend extends Connection {
  readonly pid: number;
  readonly elapsed: Milliseconds;
}

/** Tells the connections to PostgreSQL apart, also those to different members. @param port the one at PgBouncer's end */
export const serverKey = (pid: number, port: number): string => `${pid}:${port}`;

export interface PooledClient extends Omit<Connection, 'state' | 'wait'> {
  /** Only while it waits for a server connection. */
  readonly waited?: Milliseconds | undefined;
  /** The `serverKey` of the connection that it has. */
  readonly server?: string | undefined;
  /** Whether that connection is a session of the relay. */
  readonly hasSession?: boolean | undefined;
}

/** What one PgBouncer says. */
export interface EndpointClients {
  readonly endpoint: string;
  readonly clients: readonly PooledClient[];
  /** The `serverKey` of each of its connections. */
  readonly servers: readonly string[];
  /** After a survey: what a move would do to the sessions of the relay. */
  readonly survey?: SessionTally | undefined;
  /** After a survey: the roles whose sessions have what a pooled client would lose. */
  readonly keepState?: readonly Pick<ListedClient, 'role' | 'database'>[] | undefined;
  /** Empty if it has answered. */
  readonly error: string;
}

/** Asks every proxy to send its clients to the API of one member. */
export interface ClientsRequest {
  readonly id: string;
  readonly api: string;
  /** Each proxy waits for a random part of this, so that the API is not crowded. */
  readonly spread: Milliseconds;
  readonly surveys?: boolean | undefined;
}

export interface ClientsOrder {
  /** The API of the member that gets this order, as the proxies reach it. */
  readonly api: string;
  /** How long to wait for a proxy. */
  readonly wait: Milliseconds;
  /** Whether the relays first read their sessions, to tell which ones a move would close. */
  readonly surveys?: boolean | undefined;
}

/** A piece of a proxy's packed list. */
export interface ClientsPart {
  readonly request: string;
  readonly proxy: string;
  readonly data: Buffer;
  readonly isLast: boolean;
}

export interface ProxyClients {
  readonly proxy: string;
  readonly version: string;
  /** The packed list. Empty if the proxy has not answered. */
  readonly data: Buffer;
}

/** The time that the API of a member gets for each proxy's connection. */
export const spreadFor = (proxies: number): Milliseconds => 10 * proxies;

/** Gives each pooled client the state of its backend. The backends that no PgBouncer has are direct clients. */
export function joinClients(
  proxies: ReadonlyMap<string, readonly EndpointClients[]>,
  members: ReadonlyMap<string, readonly ClientBackend[]>,
): readonly ListedClient[] {
  const backends = new Map(
    [...members].flatMap(([member, rows]) =>
      rows.map((row) => [serverKey(row.pid, row.port), { ...row, member }] as const),
    ),
  );
  const pooled = [...proxies].flatMap(([host, endpoints]) =>
    endpoints.flatMap(({ endpoint, clients }) =>
      clients.map(({ waited, server, hasSession, ...client }): ListedClient => {
        const isSession = hasSession === true || endpoint === 'session';
        const backend = backends.get(server ?? '');
        const own = { host, endpoint, ...client, member: backend?.member, pid: backend?.pid };
        if (waited !== undefined) return { ...own, state: 'waiting', wait: 'pool', elapsed: waited };
        // Only a session keeps a connection while it is idle. For other clients, such a row is from a moment ago.
        if (backend !== undefined && (backend.state !== 'idle' || isSession))
          return { ...own, state: backend.state, wait: backend.wait, elapsed: backend.elapsed };
        const state =
          server === undefined ? 'idle' : backend === undefined && isSession ? 'unknown' : 'active';
        return { ...own, state, wait: '', elapsed: undefined };
      }),
    ),
  );
  const taken = new Set([...proxies.values()].flat().flatMap(({ servers }) => servers));
  const direct = [...members].flatMap(([member, rows]) =>
    rows
      .filter(({ pid, port }) => !taken.has(serverKey(pid, port)))
      .map((row) => ({ host: member, endpoint: 'direct', ...row, member })),
  );
  return [...pooled, ...direct];
}
