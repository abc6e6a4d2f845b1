import { Agent, createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import { connect, type AddressInfo, type TcpNetConnectOpts } from 'node:net';
import { Duplex } from 'node:stream';
import type { PatroniConfig } from '../../src/managers/patroni/patroni.js';

/** A member of the fake cluster. Tests change its fields. */
export interface FakeMember {
  readonly name: string;
  url: string;
  host: string;
  state: string;
  timeline: number;
  /** The LSN, in bytes. A primary reports it as its write LSN. A standby reports it as its receive and replay LSN. */
  position: number;
  /** If true, this member receives requests, but never answers. */
  isSilent: boolean;
  tags: Record<string, unknown>;
  pendingRestart: boolean;
  /** Whether this member reports that it holds the leader lock. */
  leads: boolean;
}

type Reply = readonly [status: number, body: string];

/** The servers of all running fakes, by port. */
const listening = new Map<number, Server>();

// HTTP requests reach these servers through memory, because virtual time does not wait for data on a socket.
Object.assign(Agent.prototype, {
  createConnection(options: TcpNetConnectOpts): Duplex {
    const server = options.host === '127.0.0.1' ? listening.get(options.port) : undefined;
    if (server === undefined) return connect(options);
    const near: Duplex = endOfConnection(() => far);
    const far: Duplex = endOfConnection(() => near);
    server.emit('connection', far);
    return near;
  },
});

function endOfConnection(other: () => Duplex): Duplex {
  const deliver = (data: unknown, done: () => void): void => {
    setImmediate(() => {
      other().push(data);
      done();
    });
  };
  return new Duplex({
    read: () => undefined,
    write: (data, _encoding, done) => deliver(data, done),
    final: (done) => deliver(null, done),
    destroy: (error, done) => deliver(null, () => done(error)),
  });
}

/**
 * A fake of the REST API of Patroni 3 and Patroni 4. At first, pg01 is the leader, and pg02 and pg03 are asynchronous
 * standbys. Each member has its own HTTP server.
 */
export class FakePatroni {
  readonly members: readonly FakeMember[];
  /**
   * A log of the write requests, each with the member that received it. Two kinds of write request are not logged:
   * - a request with the body `{}`
   * - a request to schedule a switchover in the past
   */
  readonly changes: { readonly member: string; readonly method: string; readonly body: unknown }[] = [];
  /** The number of GET requests for each member and path. An example of a key is `pg01 /primary`. */
  readonly reads = new Map<string, number>();
  version: 3 | 4 = 4;
  leader: string | undefined = 'pg01';
  settings: Record<string, unknown> = { ttl: 20 };
  /** Additional fields in the answer to GET /cluster. */
  extra: Record<string, unknown> = {};
  sync: readonly string[] = [];
  isConnected = true;
  /**
   * Tests set this function to override the answer to a request. These return values are special:
   * - undefined: the fake gives its usual answer.
   * - 'never': the fake does not answer.
   * - 'half': the fake disconnects in the middle of the response body.
   */
  answer: (
    member: string,
    method: string,
    page: string,
    body: unknown,
  ) => Reply | 'never' | 'half' | undefined = () => undefined;
  /** The requested switchover. GET /cluster shows it. */
  scheduled: { readonly at: string; readonly from: string; readonly to: string } | undefined;
  /** How far the clocks of the members are ahead of pgcm's clock, in ms. */
  clock = 0;
  /** The delay for all requests except GET, in ms. */
  delay = 0;
  /**
   * Called when a scheduled switchover is due. The default function promotes the candidate at once. After the call, the
   * fake clears the field `scheduled`.
   */
  onSwitchover: (candidate: string) => void | Promise<void> = (candidate) => this.promote(candidate);
  readonly #servers = new Map<number, Server>();

  constructor(names: readonly string[] = ['pg01', 'pg02', 'pg03']) {
    this.members = names.map((name, index) => ({
      name,
      url: '',
      host: `10.77.0.1${index + 1}`,
      state: 'running',
      timeline: 1,
      position: 1_000_000,
      isSilent: false,
      tags: {},
      pendingRestart: false,
      leads: index === 0,
    }));
  }

  async start(): Promise<void> {
    for (const member of this.members) {
      const server = createServer((request, response) => void this.#serve(member, request, response));
      await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
      const { port } = server.address() as AddressInfo;
      this.#servers.set(port, server);
      listening.set(port, server);
      member.url = `http://127.0.0.1:${port}`;
    }
  }

  async stop(): Promise<void> {
    for (const [port, server] of this.#servers) {
      listening.delete(port);
      server.closeAllConnections();
      await new Promise((resolve) => server.close(resolve));
    }
  }

  config(parts: Partial<PatroniConfig> = {}): PatroniConfig {
    return {
      'patroni-urls': [this.members[0]?.url ?? ''],
      'patroni-user': '',
      'patroni-password': '',
      'patroni-tls-ca': '',
      'patroni-tls-cert': '',
      'patroni-tls-key': '',
      'patroni-poll-interval': 50,
      'patroni-timeout': 1_000,
      ...parts,
    };
  }

  member(name: string): FakeMember {
    const found = this.members.find((member) => member.name === name);
    if (found === undefined) throw new Error(`the fake Patroni has no member ${name}`);
    return found;
  }

  promote(name: string): void {
    this.leader = name;
    const timeline = Math.max(...this.members.map((member) => member.timeline)) + 1;
    for (const member of this.members) Object.assign(member, { leads: member.name === name, timeline });
  }

  async #serve(member: FakeMember, request: IncomingMessage, response: ServerResponse): Promise<void> {
    const parts: Buffer[] = [];
    for await (const part of request) parts.push(part as Buffer);
    const text = Buffer.concat(parts).toString();
    const body: unknown = text === '' ? undefined : JSON.parse(text);
    const { method = '', url: page = '' } = request;
    if (method !== 'GET') await new Promise((resolve) => setTimeout(resolve, this.delay));
    if (method === 'GET')
      this.reads.set(`${member.name} ${page}`, (this.reads.get(`${member.name} ${page}`) ?? 0) + 1);
    const reply = member.isSilent
      ? 'never'
      : (this.answer(member.name, method, page, body) ?? this.#reply(member, method, page, body));
    if (method !== 'GET' && text !== '{}' && reply[0] !== 422)
      this.changes.push({ member: member.name, method, body });
    if (reply === 'never') return;
    if (reply === 'half') {
      response.writeHead(200, { 'content-length': '1000' });
      response.write('{"state": "run');
      response.socket?.end();
      return;
    }
    const date = new Date(Date.now() + this.clock).toUTCString();
    response.writeHead(reply[0], { connection: 'close', date });
    response.end(reply[1]);
  }

  #reply(member: FakeMember, method: string, page: string, body: unknown): Reply {
    if (method !== 'GET') return this.#change(body);
    switch (page) {
      case '/cluster':
        return [200, JSON.stringify(this.#cluster())];
      case '/config':
        return [200, JSON.stringify(this.settings)];
      case '/primary':
        return [member.leads ? 200 : 503, JSON.stringify(this.#status(member))];
      default:
        return [404, ''];
    }
  }

  #change(body: unknown): Reply {
    const { leader, candidate, scheduled_at: at } = (body ?? {}) as Record<string, string | undefined>;
    if (leader === undefined || candidate === undefined || at === undefined) return [400, ''];
    const wait = Date.parse(at) - Date.now() - this.clock;
    if (wait < 0) return [422, 'Cannot schedule switchover in the past'];
    const request = { at, from: leader, to: candidate };
    this.scheduled = request;
    setTimeout(() => {
      void Promise.resolve(this.onSwitchover(candidate)).then(() => {
        if (this.scheduled === request) this.scheduled = undefined;
      });
    }, wait);
    return [202, 'Switchover scheduled'];
  }

  #cluster(): object {
    const roleOf = (name: string): string =>
      name === this.leader ? 'leader' : this.sync.includes(name) ? 'sync_standby' : 'replica';
    return {
      members: this.members.map(({ name, url, host, state, timeline, tags, pendingRestart }) => ({
        ...{ name, role: roleOf(name), state, timeline, host, port: 5432 },
        api_url: `${url}/patroni`,
        ...(Object.keys(tags).length > 0 ? { tags } : {}),
        ...(pendingRestart ? { pending_restart: true } : {}),
      })),
      ...(this.scheduled ? { scheduled_switchover: this.scheduled } : {}),
      ...this.extra,
    };
  }

  #status(member: FakeMember): object {
    const { name, state, timeline, position } = member;
    const isPrimary = member.leads;
    const role = isPrimary ? (this.version === 3 ? 'master' : 'primary') : 'replica';
    if (state !== 'running') return { state, role: isPrimary ? role : 'demoted' };
    const standbys = this.members.filter((other) => other.name !== name && other.state === 'running');
    return {
      ...{ state, role, timeline },
      database_system_identifier: '7318294650912345678',
      xlog: isPrimary ? { location: position } : { received_location: position, replayed_location: position },
      ...(isPrimary
        ? {
            replication: standbys.map((other) => ({
              usename: 'replicator',
              application_name: other.name,
              client_addr: '192.0.2.1',
              state: 'streaming',
              sync_state: this.sync.includes(other.name) ? 'sync' : 'async',
              sync_priority: 0,
            })),
          }
        : { ...(this.version === 4 ? { replication_state: 'streaming' } : {}) }),
      timeline_of_unknown_future: null,
    };
  }
}
