import { z } from 'zod';
import { quote } from '../../../../domain/address.js';
import { MOST_POOLED_DATABASES, MOST_SESSION_USERS } from '../../../../domain/routing/session-use.js';
import { shutOutReasons } from '../../../../domain/routing/client-names.js';
import { PgcmError } from '../../../../domain/errors.js';
import { events } from '../../../../domain/events.js';
import type { Log } from '../../../../domain/log.js';
import type { ProxyListing, ProxyRegistry, Registration } from '../../../../domain/stores.js';
import type { ProxyPause, ProxyState, SeenProxy } from '../../../../domain/cluster/switchover.js';
import type { Milliseconds } from '../../../../domain/time.js';
import { LogOnce } from '../../../../util/tasks/log-once.js';
import type { Etcd } from '../../client/client.js';
import { isDenied } from '../../client/failure.js';
import type { KeyValue } from '../../client/kv.js';
import { LeasedRegistration } from '../../client/registration.js';
import { follow, type ReadOptions } from '../../client/watch.js';
import {
  choice,
  count,
  date,
  duration,
  flag,
  id,
  ID,
  list,
  object,
  RecordReader,
  revision,
  sparse,
  text,
} from '../json-record.js';
import { refuseNewer, StoredRecord, whyNewer } from '../stored-record.js';
import { keys } from '../keys.js';
import type { Failure } from '../../../../domain/checks/rehearsal.js';
import { poolFields } from './pool-records.js';
import { hostRefusals } from './refusals-record.js';
import { relayState } from './relay-record.js';
import { proxyRehearsal } from './rehearsal-records.js';
import { BOUNCER_GONE } from '../../../../domain/checks/inspection.js';

const kind = <const K extends string>(value: K, description: string): z.ZodLiteral<K> =>
  z.literal(value).meta({ description });

/** Every proxy has this ability, but a switchover of 0.6.0 asks for it. */
const ability = (description: string): z.ZodType<undefined, boolean | undefined> =>
  z
    .codec(z.boolean().optional(), z.undefined(), { decode: () => undefined, encode: () => true })
    .meta({ description: `Always true: ${description}` });

const attempt = count('The `attempt` of the pause request, if it has one.').optional();

const storedPause = z
  .discriminatedUnion('kind', [
    z.object({ kind: kind('running', 'This proxy is not paused for a switchover.') }),
    z.object({
      kind: kind('paused', 'This proxy has paused all databases that point to the primary.'),
      request: id('The id of the switchover.'),
      attempt,
      closes_sessions: flag('True once this proxy follows `close_sessions`.').optional(),
    }),
    z.object({
      kind: kind('failed', 'The pause failed, so the clients are not paused.'),
      request: id('The id of the switchover.'),
      error: text(1_000, 'Why the pause failed.'),
      attempt,
      busy: flag('True if PAUSE timed out, so that another attempt may succeed.').optional(),
    }),
  ])
  .meta({ description: 'Whether clients are paused for a switchover.' });

const pause = z.codec(storedPause, z.custom<ProxyPause>(), {
  decode: (stored) => {
    if (!('closes_sessions' in stored)) return stored;
    const { closes_sessions: closesSessions, ...rest } = stored;
    return { ...rest, closesSessions };
  },
  encode: (value) => (value.kind === 'paused' ? { ...value, closes_sessions: value.closesSessions } : value),
});

const hold = z
  .discriminatedUnion('kind', [
    z.object({ kind: kind('none', 'As far as this proxy knows, the primary accepts clients.') }),
    z.object({
      kind: kind('held', 'The primary does not accept clients, so the clients wait.'),
      why: text(1_000, 'What the probe found.'),
    }),
    z.object({
      kind: kind('over', 'Clients have waited as long as hold-timeout allows. Now they get errors.'),
      why: text(1_000, 'What the probe found.'),
    }),
  ])
  .default({ kind: 'none' })
  .meta({
    description: 'Whether clients wait because the primary is lost.',
  });

export const proxyState = new StoredRecord<ProxyState>(
  'proxy state',
  1_000_000,
  sparse(
    {
      id: id('The proxy-id. It stays the same after a restart.'),
      host: text(256, 'The name of the host.'),
      instance: id('A new id for every start of the proxy.'),
      version: text(64, 'The version of pgcm.'),
      route: object({
        address: text(64, 'The address of the primary.'),
        revision: revision('The revision of the route in etcd.'),
        applied_at: date(
          'The time at which the proxy verified that all its PgBouncers point to this address.',
        ),
      })
        .optional()
        .meta({
          description:
            'The route that all PgBouncers of this proxy use. Absent until the proxy has applied a route.',
        }),
      pause,
      hold,
      clients_waiting: count('How many clients were waiting when this record was written.'),
      longest_wait_ms: duration('The longest wait of a client during the last pause.'),
      repeats_pauses: ability('this proxy can pause several times for one switchover.'),
      knows_outage: ability('this proxy can pause its clients for a major upgrade.'),
      knows_source_names: ability('this proxy can follow an import that renames a database.'),
      import_error: text(500, 'Why this proxy cannot follow `pgcm import`, or empty.').optional(),
      certificate_expires: date(
        'The end of the certificate with which the proxy logs in to etcd. Absent without one.',
      ).optional(),
      waits: object({
        request: id('The id of the switchover.'),
        attempt: count('Its last attempt to pause the clients.'),
        longest_ms: duration('The longest wait of a client in any of the attempts.'),
      })
        .optional()
        .meta({
          description: 'The waits in the last switchover. Written once the paused clients have been served.',
        }),
      bouncers: list(
        object({
          name: text(
            256,
            'The socket of the admin console. Log messages use it as the name of this PgBouncer.',
          ),
          error: text(1_000, 'Why the admin console does not answer. Empty if it answers.'),
          session_pooled: list(
            text(128, 'a database'),
            50,
            'The databases that point to the primary and use session pooling. A pause waits until the clients of these databases disconnect.',
          ),
          query_wait_timeout_ms: duration(
            'The query_wait_timeout of this PgBouncer (0 means no limit). Absent if the value is unknown.',
          ).optional(),
        }),
        32,
        'The PgBouncers of this proxy.',
      ),
      endpoints: list(
        sparse({
          name: text(64, '`session` or `read-only`.'),
          error: text(1_000, 'Why the endpoint does not work. Empty if it works.'),
          full_at: count(
            'The limit of clients, if the endpoint has reached it. Otherwise absent.',
          ).optional(),
        }),
        8,
        'The endpoints besides the pooled one. Absent if there are none.',
      ).optional(),
      backends: sparse({
        pooled: list(count('a process id'), 2_000, 'The backends of the pooled PgBouncers.'),
        sessions: list(count('a process id'), 2_000, 'The backends of the session endpoint.'),
        carried: list(
          count('a process id'),
          2_000,
          'The backends whose sessions the relay carries. In a pause, those that it has read leave all lists.',
        ).optional(),
      })
        .optional()
        .meta({
          description:
            'The connections of this host to PostgreSQL. Exact during a pause, and otherwise up to 10 s old. Absent if there are none.',
        }),
      slow_queues: list(
        object({
          endpoint: text(64, '`pooled`, `session` or `read-only`.'),
          database: text(256, 'The name of the database in PgBouncer.'),
          user: text(256, 'The role.'),
          clients_waiting: count('How many clients wait for this pool.'),
          servers: count('Its connections to PostgreSQL.'),
          longest_wait_ms: duration('The longest present wait, without pauses and holds.'),
        }),
        8,
        'For each endpoint, the worst queue that has had waits of a second or more for 10 s. Up to 10 s old. Absent if there is none.',
      ).optional(),
      ...poolFields,
      relay: relayState,
      pooled_tools: list(
        object({
          user: text(256, 'The role.'),
          database: text(256, 'The name of the database in PgBouncer.'),
          application: text(
            256,
            'A program such as `pg_dump`. With 0.7.0, `use 6433` means LISTEN or an advisory lock.',
          ),
        }),
        10,
        'The pooled clients that have needed a session in the last hour. Absent if there are none.',
      ).optional(),
      pooled_databases: list(
        object({
          database: text(256, 'The name of the database in PostgreSQL.'),
          session_users: list(
            text(256, 'a role'),
            MOST_SESSION_USERS,
            'The roles that have also had sessions in it.',
          ),
        }),
        MOST_POOLED_DATABASES,
        'The databases for which a PgBouncer has a pool that shares its backends. Absent if there are none.',
      ).optional(),
      most_pooled: count(
        'How many connections to PostgreSQL the present pools can take. Absent if that is unknown.',
      ).optional(),
      awaits_roles: flag(
        'True until the proxy has first copied the roles to PgBouncer. Otherwise absent.',
      ).optional(),
      logins_revision: count(
        'The last change of a password by `pgcm database` that all its PgBouncers have read. Absent if there is none.',
      ).optional(),
      client_copy: sparse({
        mode: choice(
          ['told', 'rounds', 'none'],
          '`told` if the proxy watches `/pgcm/cluster/changes/clients`, `rounds` if it only copies regularly, `none` if it copies nothing.',
        ),
        change: text(
          32,
          'The revision of that key after which all its PgBouncers have loaded a copy.',
        ).optional(),
        error: text(500, 'Why they may be outdated. Absent if they are not.').optional(),
      })
        .optional()
        .meta({ description: 'The copy of the roles and rules. Absent in release 0.7.0.' }),
      shut_out: list(
        object({
          name: text(256, 'The role or the database.'),
          why: z
            .codec(z.string(), z.enum(shutOutReasons), {
              decode: (sent) => shutOutReasons.find((known) => known === sent) ?? 'other',
              encode: (why) => why,
            })
            .meta({ description: '`console-user`, `own-prefix`, `too-long` or `console-database`.' }),
        }),
        10,
        'What clients cannot use through PgBouncer, because of its name. Absent if there is nothing.',
      ).optional(),
      refusals: hostRefusals.optional(),
      public_addresses: list(
        text(64, 'an IP address'),
        10,
        'The public addresses on which an endpoint listens. Absent if there are none.',
      ).optional(),
      listen: list(
        object({ address: text(64, 'One item.'), is_absent: flag('The host lacks it.') }),
        10,
        'That option, if set.',
      ).optional(),
      packet_rule_error: text(
        500,
        'Why the proxy cannot set the rule of `delay-packets`. Otherwise absent.',
      ).optional(),
      prepares_statements: flag(
        'False if a PgBouncer with transaction pooling cannot pool prepared statements. Otherwise absent.',
      ).optional(),
      rehearsal: proxyRehearsal.optional().meta({
        description: 'The results of the rehearsal.',
      }),
      error: text(2_000, 'The current problems of this proxy. Empty if everything works.'),
      error_code: text(
        64,
        'With an error: `bouncer-gone` if a PgBouncer does not run, or else `route-failed`.',
      ).optional(),
    },
    'route',
  ),
);

export const seenProxy = new StoredRecord<SeenProxy>(
  'record of a registered proxy',
  4_096,
  sparse({
    id: id('The proxy-id.'),
    host: text(256, 'The name of the host.'),
    since: date('The time at which the proxy last registered.'),
    member: text(64, 'The member on the same host, if there is one.').optional(),
  }),
);

/** Lists the proxies that are registered in etcd now, and those that were registered in the past. */
export class EtcdProxyRegistry implements ProxyRegistry {
  readonly #etcd: Etcd;
  readonly #options: ReadOptions;
  readonly #log: Log;

  constructor(etcd: Etcd, options: ReadOptions, log: Log) {
    this.#etcd = etcd;
    this.#options = options;
    this.#log = log;
  }

  async list(signal: AbortSignal): Promise<ProxyListing> {
    const kvs = await this.#read(keys.proxies, signal);
    return listingOf(stateReader(), kvs);
  }

  async follow(onListing: (listing: ProxyListing) => void, signal: AbortSignal): Promise<void> {
    const reader = stateReader();
    const logged = new LogOnce();
    await follow(
      this.#etcd,
      { ...this.#options, range: { prefix: keys.proxies }, log: this.#log },
      ({ kvs }) => {
        const listing = listingOf(reader, byKey(kvs));
        for (const problem of listing.problems) {
          if (logged.isNew(keys.proxies, problem)) this.#log.warn(events.badValue, { error: problem });
        }
        onListing(listing);
      },
      signal,
    );
  }

  async seen(signal: AbortSignal): Promise<readonly SeenProxy[]> {
    const kvs = await this.#read(keys.proxiesSeen, signal);
    const reader = new RecordReader(seenProxy, keys.proxiesSeen, (seen) => seen.id);
    // If the value cannot be parsed, take the proxy's id from the key.
    return kvs.map((kv) => {
      const [seen] = reader.read([kv]).values;
      return seen ?? { id: kv.key.slice(keys.proxiesSeen.length), host: '', since: '' };
    });
  }

  async forget(proxy: string, signal: AbortSignal): Promise<boolean> {
    const key = keys.proxiesSeen + proxy;
    const { kv } = await this.#etcd.get(key, signal);
    if (kv === undefined) return false;
    refuseNewer(kv);
    // Do not delete the key if the proxy has registered again since we read it.
    const compare = [{ key, modRevision: kv.modRevision }];
    await this.#etcd.repeatableTxn({ compare, then: [{ delete: key }] }, signal);
    return true;
  }

  async #read(prefix: string, signal: AbortSignal): Promise<readonly KeyValue[]> {
    return (await this.#etcd.read({ prefix }, signal, this.#options.getTimeout)).kvs;
  }
}

export async function countProxies(etcd: Etcd, signal: AbortSignal): Promise<number> {
  return (await etcd.read({ prefix: keys.proxies, keysOnly: true }, signal)).kvs.length;
}

/** See `MemberTrials.ofProxies`. Parses only the records that have a failure, because there can be thousands. */
export async function proxyFailures(
  etcd: Etcd,
  signal: AbortSignal,
): Promise<{ readonly proxies: number; readonly failures: readonly Failure[] }> {
  const { kvs } = await etcd.getPrefix(keys.proxies, signal);
  const { values } = stateReader().read(kvs.filter(({ value }) => value.includes('"failures":[{')));
  return { proxies: kvs.length, failures: values.flatMap(({ rehearsal }) => rehearsal?.failures ?? []) };
}

export interface ProxyIdentity {
  /** The value of the option proxy-id. */
  readonly id: string;
  readonly host: string;
  readonly member?: string | undefined;
}

/**
 * Creates this proxy's registration, an etcd key with a lease. The registration also writes a second key, under
 * `keys.proxiesSeen`. That key has no lease, so pgcm still knows the proxy after the proxy has stopped.
 * @throws PgcmError with the code `usage` if proxy-id is not valid as part of an etcd key
 */
export function proxyRegistration(
  etcd: Etcd,
  { id: proxy, host, member }: ProxyIdentity,
  log: Log,
  ttl?: Milliseconds,
): Registration<ProxyState> {
  if (!ID.test(proxy)) {
    throw new PgcmError(
      'usage',
      `proxy-id ${quote(proxy)} is not valid: use only letters, digits and ._:@-, at most 128 characters, ` +
        'and begin with a letter or a digit',
    );
  }
  return new LeasedRegistration<ProxyState>(
    etcd,
    {
      key: keys.proxies + proxy,
      serialise: (state) => proxyState.stored(state),
      check: refuseNewer,
      also: async (signal) => {
        const key = keys.proxiesSeen + proxy;
        // Some etcd roles may write this key, but not read it.
        const { kv } = await etcd.get(key, signal).catch((error: unknown) => {
          if (isDenied(error)) return { kv: undefined };
          throw error;
        });
        if (whyNewer(kv) !== undefined) return [];
        return [
          {
            put: key,
            value: seenProxy.stored({ id: proxy, host, member, since: new Date().toISOString() }, kv),
          },
        ];
      },
      ...(ttl === undefined ? {} : { ttl }),
    },
    log,
  );
}

function stateReader(): RecordReader<ProxyState> {
  return new RecordReader<ProxyState>(proxyState, keys.proxies, (state) => state.id);
}

function listingOf(reader: RecordReader<ProxyState>, kvs: readonly KeyValue[]): ProxyListing {
  const { values, problems } = reader.read(kvs);
  // 0.6.0 writes no code.
  const coded = (state: ProxyState): ProxyState =>
    state.errorCode === undefined && state.error.includes(BOUNCER_GONE)
      ? { ...state, errorCode: 'bouncer-gone' }
      : state;
  return { proxies: values.map(coded), problems };
}

/** Sorts the keys by name. A plain read from etcd is already sorted, but `follow()` appends new keys at the end. */
function byKey(kvs: readonly KeyValue[]): readonly KeyValue[] {
  return [...kvs].sort((a, b) => (a.key < b.key ? -1 : a.key > b.key ? 1 : 0));
}
