import { z } from 'zod';
import { describeError, hasCode } from '../../../../domain/errors.js';
import { events } from '../../../../domain/events.js';
import type { Log } from '../../../../domain/log.js';
import { refusalToPublish } from '../../../../domain/cluster/publishing.js';
import type { Revision } from '../../../../domain/routing/route.js';
import type { RouteChange, TopologyOutcome, TopologyStore } from '../../../../domain/stores.js';
import type { PublishedMember, PublishedTopology } from '../../../../domain/cluster/published-topology.js';
import type { Etcd } from '../../client/client.js';
import type { KeyValue, Txn } from '../../client/kv.js';
import { follow, type ReadOptions } from '../../client/watch.js';
import {
  choice,
  count,
  date,
  decimal,
  duration,
  flag,
  list,
  object,
  openChoice,
  sparse,
  text,
} from '../json-record.js';
import { fieldsOf, StoredRecord, whyNewer } from '../stored-record.js';
import { keys } from '../keys.js';

const storedMember = sparse(
  {
    name: text(256, 'The name of the member in the cluster manager.'),
    address: text(64, 'The address that clients connect to. Empty if unknown.'),
    role: openChoice(
      ['primary', 'standby', 'draining', 'closed', 'stopped'],
      'The role of the member. "draining" is a standby that read-only clients should leave, because it is about to be stopped or promoted. "closed" is one that they must not use, because it sorts text differently.',
    ),
    sync_state: openChoice(
      ['sync', 'potential', 'async'],
      'Whether commits wait for this standby. "sync" means that the standby has every acknowledged commit.',
    ),
    lag_bytes: count(
      'How much WAL the member has not flushed yet. Rounded, so that this record rarely changes. Omitted if unknown.',
    ).optional(),
    replay: object({
      timeline: count(
        "The timeline of the measurement. It is outdated if this is not the topology's timeline.",
      ),
      lag_bytes: count('How much WAL the member has not replayed yet. Rounded.'),
    })
      .optional()
      .meta({ description: 'Omitted unless the replay lags more than the flush.' }),
    up: flag('Whether the cluster manager can reach the member.'),
  },
  'lag',
);

/**
 * `draining` and `closed` are stored as roles. An earlier release takes an unknown role for no standby, so its proxies send their
 * readers away too. It would also keep an unknown field forever, whereas it replaces the role.
 */
const member = z.codec(storedMember, z.custom<PublishedMember>(), {
  decode: ({ role, ...rest }): PublishedMember =>
    role === 'draining'
      ? { ...rest, role: 'standby', draining: true }
      : role === 'closed'
        ? { ...rest, role: 'unknown', closed: true }
        : { ...rest, role },
  encode: ({ draining, closed, role, ...rest }) => ({
    ...rest,
    role: closed === true ? ('closed' as const) : draining === true ? ('draining' as const) : role,
  }),
});

export const topology = new StoredRecord<PublishedTopology>(
  'topology',
  256_000,
  sparse({
    system_identifier: decimal('The system identifier of PostgreSQL, from its control file.'),
    timeline: count('The timeline of the primary.'),
    generation: count(
      'How often a major upgrade, or the way back, has changed the system identifier. Omitted if never.',
    ).optional(),
    members: list(member, 100, 'All members of the cluster.'),
    primary: object({
      state: choice(['up', 'lost'], '"lost" means that there is no working primary.'),
      name: text(256, 'The name of the primary. If the primary is lost, the name of the last primary.'),
      since: date('The time at which the field `state` last changed.'),
    }).meta({ description: 'The primary.' }),
    unreported_since: date(
      'Set in a native cluster while pgcm on the "lost" primary is silent, but a standby still streams, and none suspects a hang. Outdated unless it equals `primary.since`.',
    ).optional(),
    replaced_within_ms: duration(
      'The maximum time that the cluster manager needs to replace a lost primary. Omitted if unknown.',
    ).optional(),
    silence_timeout_ms: duration(
      'The `silence-timeout` that proxies obey. Omitted unless the cluster manager is native.',
    ).optional(),
  }),
);

/** The fields that order two topologies. Every format has them, with the same meaning. */
const order = object({ system_identifier: decimal(''), timeline: count('') });

export interface TopologyStoreOptions extends ReadOptions {
  /** The key that holds the primary's address (option etcd-postgres-master-key), without the etcd-namespace prefix. */
  readonly routeKey: string;
}

interface Known {
  readonly revision: Revision;
  /** Undefined if the key is missing, or if this build cannot read it. */
  readonly topology: PublishedTopology | undefined;
  readonly stored: Pick<KeyValue, 'key' | 'value'> | undefined;
}

/** Stores the topology (the role, address and lag of each member) in etcd. */
export class EtcdTopologyStore implements TopologyStore {
  readonly #etcd: Etcd;
  readonly #options: TopologyStoreOptions;
  readonly #log: Log;
  /** The newest known topology, from the last read, the last write or the watch. */
  #known: Known | undefined;

  constructor(etcd: Etcd, options: TopologyStoreOptions, log: Log) {
    this.#etcd = etcd;
    this.#options = options;
    this.#log = log.with({ key: keys.topology });
  }

  async read(signal: AbortSignal): Promise<PublishedTopology | undefined> {
    const kv = await this.#get(keys.topology, signal);
    return kv && topology.parse(kv.value, keys.topology);
  }

  async follow(
    onTopology: (topology: PublishedTopology | undefined) => void,
    signal: AbortSignal,
  ): Promise<void> {
    let last: { readonly topology: PublishedTopology | undefined } | undefined;
    const { pollInterval, getTimeout } = this.#options;
    await follow(
      this.#etcd,
      { range: { key: keys.topology }, pollInterval, getTimeout, log: this.#log },
      ({ kvs, restored }) => {
        if (restored) this.#known = undefined;
        const known = this.#parse(kvs[0]);
        // The watch can lag behind this process's own writes, so never replace the cached topology with an older one.
        if (known.revision === 0n || known.revision >= (this.#known?.revision ?? 0n)) this.#known = known;
        if (known.topology === undefined && last !== undefined && last.topology === undefined) return;
        last = { topology: known.topology };
        onTopology(known.topology);
      },
      signal,
    );
  }

  async publish(
    next: PublishedTopology,
    route: RouteChange | undefined,
    signal: AbortSignal,
  ): Promise<TopologyOutcome> {
    for (let known = this.#known; ; known = undefined) {
      const before = known ?? (await this.#load(signal));
      const newer = whyNewer(before.stored);
      const why = refusalOf(next, before) ?? (route === undefined ? newer?.message : undefined);
      // Reread the key before refusing, because the cached topology may be stale. For example, an administrator may
      // have deleted the key to allow this write.
      if (why !== undefined && known !== undefined) continue;
      if (why !== undefined) return { kind: 'refused', why };
      if (newer !== undefined && route !== undefined) {
        const outcome = await this.#publishRoute(route, before, signal);
        if (outcome !== undefined) return outcome;
        continue;
      }
      const value = Buffer.from(topology.stored(next, before.stored));
      const txn = this.#txn(value, before.revision, route);
      const { succeeded, revision } = await this.#etcd.repeatableTxn(txn, signal);
      if (succeeded) {
        this.#known = { revision, topology: next, stored: { key: keys.topology, value } };
        return { kind: 'published', revision };
      }
      const outcome = await this.#afterConflict(value, before, route, signal);
      if (outcome !== undefined) return outcome;
    }
  }

  /**
   * Writes only the route. Clients must find a new primary even if the topology has a newer format.
   * @returns undefined if the write should be tried again
   */
  async #publishRoute(
    route: RouteChange,
    before: Known,
    signal: AbortSignal,
  ): Promise<TopologyOutcome | undefined> {
    const { routeKey } = this.#options;
    const compare = [
      { key: routeKey, modRevision: route.expected },
      { key: keys.topology, modRevision: before.revision },
    ];
    const then = [{ put: routeKey, value: route.address }];
    const { succeeded, revision } = await this.#etcd.repeatableTxn({ compare, then }, signal);
    if (succeeded) return { kind: 'published', revision };
    return ((await this.#get(routeKey, signal))?.modRevision ?? 0n) === route.expected
      ? undefined
      : { kind: 'changed' };
  }

  #txn(value: Buffer, expected: Revision, route: RouteChange | undefined): Txn {
    const { routeKey } = this.#options;
    const own = { key: keys.topology, modRevision: expected };
    const put = { put: keys.topology, value };
    if (route === undefined) return { compare: [own], then: [put] };
    return {
      compare: [{ key: routeKey, modRevision: route.expected }, own],
      then: [{ put: routeKey, value: route.address }, put],
    };
  }

  /**
   * Called when the compare-and-swap in publish() fails. Checks whether an earlier attempt at the same write has
   * already succeeded. If etcd's response to that attempt was lost, the retry conflicts with pgcm's own write.
   * @returns undefined if the write should be tried again
   */
  async #afterConflict(
    value: Buffer,
    before: Known,
    route: RouteChange | undefined,
    signal: AbortSignal,
  ): Promise<TopologyOutcome | undefined> {
    const kv = await this.#get(keys.topology, signal);
    this.#known = this.#parse(kv);
    const written = kv !== undefined && kv.modRevision !== before.revision && kv.value.equals(value);
    if (route === undefined) {
      return written ? { kind: 'published', revision: kv.modRevision } : undefined;
    }
    const routeKv = await this.#get(this.#options.routeKey, signal);
    // If the topology key and the route key have the same revision, they were written in the same transaction. If both
    // keys also hold the values that publish() sent, then an earlier attempt of publish() succeeded.
    if (
      written &&
      routeKv?.modRevision === kv.modRevision &&
      routeKv.value.equals(Buffer.from(route.address))
    ) {
      return { kind: 'published', revision: kv.modRevision };
    }
    return (routeKv?.modRevision ?? 0n) === route.expected ? undefined : { kind: 'changed' };
  }

  async #load(signal: AbortSignal): Promise<Known> {
    this.#known = this.#parse(await this.#get(keys.topology, signal));
    return this.#known;
  }

  async #get(key: string, signal: AbortSignal): Promise<KeyValue | undefined> {
    return (await this.#etcd.read({ key }, signal, this.#options.getTimeout)).kvs[0];
  }

  #parse(kv: KeyValue | undefined): Known {
    if (kv === undefined) return { revision: 0n, topology: undefined, stored: undefined };
    if (this.#known?.revision === kv.modRevision) return this.#known;
    const found = { revision: kv.modRevision, stored: kv };
    try {
      return { ...found, topology: topology.parse(kv.value, keys.topology) };
    } catch (error) {
      if (!hasCode(error, 'invalid-answer', 'unsupported')) throw error;
      this.#log.warn(events.badValue, { error: describeError(error) }, 'pgcm ignores this topology');
      return { ...found, topology: undefined };
    }
  }
}

/** Why `next` is too old to be published. A topology that this build cannot read still shows its cluster and timeline. */
function refusalOf(next: PublishedTopology, { topology: published, stored }: Known): string | undefined {
  if (published !== undefined || stored === undefined) return refusalToPublish(next, published);
  const found = order.safeParse(fieldsOf(stored.value));
  return found.success ? refusalToPublish(next, { ...next, ...found.data }) : undefined;
}
