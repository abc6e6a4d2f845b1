import { z } from 'zod';
import type { MoveRequest } from '../../../../domain/cluster/move-request.js';
import {
  MEMBER_NAME,
  type Entitlement,
  type EntitlementOutcome,
  type EntitlementReading,
  type EntitlementStore,
} from '../../../../domain/replication/entitlement.js';
import { describeError, hasCode } from '../../../../domain/errors.js';
import { events } from '../../../../domain/events.js';
import { NEWEST_FORMAT } from '../../../../domain/formats.js';
import type { Log } from '../../../../domain/log.js';
import type { Revision } from '../../../../domain/routing/route.js';
import { formatPosition, parsePosition } from '../../../../domain/replication/wal-position.js';
import type { Etcd } from '../../client/client.js';
import type { Compare, KeyValue, KeyOperation } from '../../client/kv.js';
import { follow, type ReadOptions } from '../../client/watch.js';
import { count, decimal } from '../json-record.js';
import { refuseNewer, StoredRecord } from '../stored-record.js';
import { keys, memberKeys } from '../keys.js';

const timeline = (description: string): z.ZodNumber =>
  z.number().int().min(1).max(0xffff_ffff).meta({ description });

const position = z.string().regex(/^[0-9A-F]{1,8}\/[0-9A-F]{1,8}$/);

const parsed = (text: string): bigint => parsePosition(text) ?? 0n;

const range = z.object({
  first: timeline('The timeline of the former primary.'),
  last: timeline('The highest timeline before that of its successor.'),
});

export const adoptions = z
  .array(
    z.object({
      id: z
        .string()
        .regex(/^[0-9a-f]{1,32}$/)
        .meta({ description: 'A random ID.' }),
      since: timeline('The lowest timeline that the adopted data may have reached without pgcm.'),
    }),
  )
  .readonly();

const pastClaim = z.object({
  member: z.string().regex(MEMBER_NAME).meta({ description: 'The member that was to be promoted.' }),
  timeline: timeline('The timeline that it has reserved.'),
  counter: count('The value of `counter` with which it has done so.'),
});

const json = z.object({
  system: decimal('The system identifier of PostgreSQL.'),
  counter: count('A number that increases each time this record is written.'),
  primary: z.string().regex(MEMBER_NAME).meta({ description: 'The last member that completed a promotion.' }),
  timeline: timeline('The timeline of `primary`.'),
  claimant: z
    .string()
    .regex(new RegExp(`^$|${MEMBER_NAME.source}`))
    .meta({ description: 'The member that is being promoted, or an empty string if there is none.' }),
  claimed: count(
    'The timeline that is reserved for the promotion of `claimant`, or 0 if no member is being promoted.',
  ),
  entitled: z.record(z.string().regex(MEMBER_NAME), position).meta({
    description:
      'Lists the primary, and each standby that has every acknowledged commit. Each member name maps to the ' +
      'LSN at which the member was added to this list.',
  }),
  highest: timeline('The highest timeline that was ever reserved for a promotion.'),
  former_systems: z.array(decimal('')).readonly().optional().meta({
    description:
      'The earlier system identifiers, oldest first. Omitted until a major upgrade. With this field, the record has format 2.',
  }),
  unproven: z.array(range).readonly().optional().meta({
    description:
      'The last promotions of members that may have lacked WAL, because they had restarted or were promoted by hand. Data of these timelines is not rewound if it has commits that the primary lacks. Omitted if there is none.',
  }),
  tails: z
    .array(
      range.extend({
        fork: position.meta({ description: 'Where the timeline of the successor begins.' }),
        received: position.meta({ description: 'How far the successor had received WAL.' }),
      }),
    )
    .optional()
    .meta({
      description:
        'The last promotions that ended before the received WAL. For a member with a complete record between the two LSNs, such a promotion counts as `unproven`. Omitted if there is none.',
    }),
  adopted: timeline(
    'Set by `pgcm adopt` and by a restore: the promotion that ends this timeline does not count as unproven.',
  ).optional(),
  adoptions: adoptions.optional().meta({
    description:
      'The last times that `pgcm adopt` or `pgcm recover` has accepted a promotion by hand. A member that has missed one compares its WAL with the primary before it follows. Omitted if there is none.',
  }),
  claims: z.array(pastClaim).readonly().optional().meta({
    description:
      'The last claims, oldest first. A member that remembers others knows that etcd has gone on from an older copy, and counts its commits before a rewind. Omitted if there is none.',
  }),
});

/** The first resource agent accepts no further field in this record, so format 1 is stated by omitting `format`. */
class EntitlementRecord extends StoredRecord<Entitlement> {
  protected override versionOf({ formerSystems }: Entitlement): Readonly<Record<string, unknown>> {
    return formerSystems === undefined ? {} : { format: NEWEST_FORMAT };
  }
}

export const entitlement = new EntitlementRecord(
  'record of who may be promoted',
  64_000,
  z.codec(json, z.custom<Entitlement>(), {
    decode: ({ claimant, claimed, entitled, former_systems: formerSystems, tails, ...rest }) => ({
      ...rest,
      ...(tails && {
        tails: tails.map((one) => ({ ...one, fork: parsed(one.fork), received: parsed(one.received) })),
      }),
      ...(formerSystems && { formerSystems }),
      claim: claimant === '' ? undefined : { member: claimant, timeline: claimed },
      entitled: new Map(Object.entries(entitled).map(([member, at]) => [member, parsed(at)])),
    }),
    encode: ({ claim, entitled, formerSystems, tails, ...rest }) => ({
      ...rest,
      ...(tails && {
        tails: tails.map((one) => ({
          ...one,
          fork: formatPosition(one.fork),
          received: formatPosition(one.received),
        })),
      }),
      ...(formerSystems && { former_systems: formerSystems }),
      claimant: claim?.member ?? '',
      claimed: claim?.timeline ?? 0,
      entitled: Object.fromEntries(
        [...entitled]
          .sort(([a], [b]) => (a < b ? -1 : 1))
          .map(([member, at]) => [member, formatPosition(at)]),
      ),
    }),
  }),
);

/**
 * Stores the entitlement record (the members that may be promoted) in etcd. This class never retries a write. If a
 * write gets no answer, its outcome is unknown: a frozen etcd member may wake up and apply it much later. So `write`
 * returns `in-doubt`, and the caller decides what to do.
 */
export class EtcdEntitlementStore implements EntitlementStore {
  readonly #etcd: Etcd;
  readonly #options: ReadOptions;
  readonly #log: Log;
  /** The newest known value. A write needs the value that it replaces, and a read would delay a promotion. */
  #known: Pick<KeyValue, 'key' | 'value' | 'modRevision'> | undefined;

  constructor(etcd: Etcd, options: ReadOptions, log: Log) {
    this.#etcd = etcd;
    this.#options = options;
    this.#log = log.with({ key: keys.entitlement });
  }

  async read(signal: AbortSignal): Promise<EntitlementReading> {
    const { kvs } = await this.#etcd.read({ key: keys.entitlement }, signal, this.#options.getTimeout);
    this.#known = kvs[0];
    return readingOf(kvs[0]);
  }

  async follow(onReading: (reading: EntitlementReading) => void, signal: AbortSignal): Promise<void> {
    let last: EntitlementReading | undefined;
    await follow(
      this.#etcd,
      { ...this.#options, range: { key: keys.entitlement }, log: this.#log },
      ({ kvs, restored }) => {
        // After etcd is restored from a backup, the record can have a lower revision than before. Callers of `follow`
        // would ignore the record as stale. So first report the record as missing. The callers then accept the next
        // record, even if its revision is lower.
        if (restored) onReading({ kind: 'missing', revision: 0n });
        // The watch can lag behind this process's own writes.
        if (restored || (kvs[0]?.modRevision ?? 0n) > (this.#known?.modRevision ?? 0n)) this.#known = kvs[0];
        const reading = readingOf(kvs[0]);
        if (reading.kind === 'missing' && last?.kind === 'missing') return;
        last = reading;
        if (reading.kind === 'bad') this.#log.error(events.badValue, { error: reading.why });
        onReading(reading);
      },
      signal,
    );
  }

  write(
    record: Entitlement,
    expected: Revision,
    signal: AbortSignal,
    request?: Pick<MoveRequest, 'id' | 'lock'>,
  ): Promise<EntitlementOutcome> {
    const needed = [request && memberKeys.moves + request.id, request?.lock].filter(
      (key) => key !== undefined,
    );
    const onlyIf = needed.map((key): Compare => ({ key, exists: true }));
    return this.#replace(record, expected, { onlyIf, also: [] }, signal);
  }

  async adopt(record: Entitlement, expected: Revision, signal: AbortSignal): Promise<EntitlementOutcome> {
    const { kv } = await this.#etcd.get(keys.topology, signal);
    refuseNewer(kv);
    const onlyIf = [{ key: keys.topology, modRevision: kv?.modRevision ?? 0n }];
    return this.#replace(record, expected, { onlyIf, also: [{ delete: keys.topology }] }, signal);
  }

  async #replace(
    record: Entitlement,
    expected: Revision,
    { onlyIf, also }: { readonly onlyIf: readonly Compare[]; readonly also: readonly KeyOperation[] },
    signal: AbortSignal,
  ): Promise<EntitlementOutcome> {
    let before = expected === 0n ? undefined : this.#known;
    if ((before?.modRevision ?? 0n) !== expected) {
      before = (await this.#etcd.get(keys.entitlement, signal)).kv;
      if (before?.modRevision !== expected) return { kind: 'refused' };
    }
    const value = Buffer.from(entitlement.stored(record, before));
    const put = { put: keys.entitlement, value };
    const compare = [{ key: keys.entitlement, modRevision: expected }, ...onlyIf];
    try {
      const { succeeded, revision } = await this.#etcd.txn({ compare, then: [put, ...also] }, signal);
      if (!succeeded) return { kind: 'refused' };
      this.#known = { key: keys.entitlement, value, modRevision: revision };
      return { kind: 'made', revision };
    } catch (error) {
      if (!hasCode(error, 'in-doubt')) throw error;
      return { kind: 'in-doubt', why: describeError(error) };
    }
  }
}

function readingOf(kv: KeyValue | undefined): EntitlementReading {
  if (kv === undefined) return { kind: 'missing', revision: 0n };
  const revision = kv.modRevision;
  try {
    return { kind: 'record', record: entitlement.parse(kv.value, keys.entitlement), revision };
  } catch (error) {
    const reading = { kind: 'bad', why: describeError(error), revision } as const;
    return hasCode(error, 'unsupported') ? { ...reading, isNewer: true } : reading;
  }
}
