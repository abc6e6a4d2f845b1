import type { Address } from '../domain/address.js';
import type { TopologyMember } from '../domain/cluster/topology.js';
import { addressOf, type ClusterManager } from '../domain/cluster/cluster.js';
import {
  whyOlder,
  type Adoption,
  type Entitlement,
  type EntitlementReading,
  type EntitlementStore,
  type SeenRecord,
} from '../domain/replication/entitlement.js';
import { withUnprovenPromotion } from '../domain/replication/lost-wal.js';
import { describeError, hasCode, PgcmError } from '../domain/errors.js';
import type { TopologyStore } from '../domain/stores.js';
import type { PublishedTopology } from '../domain/cluster/published-topology.js';

/** Describes this node's data directory. */
export interface AdoptedData {
  readonly system: string;
  readonly timeline: number;
  readonly position: bigint;
  /** The state of PostgreSQL, as a text for the administrator. */
  readonly state: string;
  /** Set unless PostgreSQL runs as a primary. */
  readonly needsPromotion?: true;
  /** PostgreSQL runs as a primary without standby.signal, which pgcm puts back after each of its own promotions. */
  readonly isPromotedByHand?: true;
  /** The record's `adoptions` if the cluster goes on with this data. */
  readonly adoptions?: readonly Adoption[];
}

export interface AdoptOptions {
  readonly node: string;
  readonly manager: Pick<ClusterManager, 'localName' | 'look'>;
  /** Whether anything listens on PostgreSQL's port at an address. */
  readonly listens: (address: Address, signal: AbortSignal) => Promise<boolean>;
  readonly store: Pick<EntitlementStore, 'read' | 'adopt'>;
  readonly topologies: Pick<TopologyStore, 'read'>;
  /** Inspects this node's data directory. Works even if PostgreSQL is stopped. */
  readonly ownData: (signal: AbortSignal) => Promise<AdoptedData>;
  /** Returns the newest version of the entitlement record that this node has seen, if any. */
  readonly seen: (signal: AbortSignal) => Promise<SeenRecord | undefined>;
  /**
   * True if pgcm runs PostgreSQL on all members. In that case, standbys can stay up during `pgcm adopt`: pgcm promotes
   * no standby while the entitlement record is lost. A primary on another node must still be stopped.
   */
  readonly isNative: boolean;
  /** If this is true, nothing is written. */
  readonly dryRun: boolean;
  /** Prints one line. */
  readonly say: (text: string) => void;
}

/**
 * Implements `pgcm adopt`, which replaces a lost entitlement record (the list in etcd of members that may be promoted).
 * With the new record, only this node may be promoted. Commits that exist only on another member are lost. If another
 * member still accepted writes, there would be two primaries. So all other members must stay down until this node is
 * the primary (for an exception, see `isNative`).
 *
 * @throws PgcmError `refused` with the reason and what to do
 */
export async function adopt(options: AdoptOptions, signal: AbortSignal): Promise<void> {
  const { node, manager, store, say } = options;
  const local = await manager.localName(signal);
  if (local !== node) {
    throw refused(
      `this node is ${local}, not ${node}. pgcm has to read the data directory of ${node}: run pgcm adopt on ${node}`,
    );
  }
  const reading = await store.read(signal);
  if (reading.kind === 'bad' && reading.isNewer === true) throw refused(reading.why);
  const [own, seen] = [await options.ownData(signal), await options.seen(signal)];
  sayFound(reading, own, seen, say);
  const isByHand = options.isNative && own.isPromotedByHand === true;
  const why = whyNotLost(reading, own, seen, isByHand ? node : undefined);
  if (why !== undefined) throw refused(why);
  await requireOthersDown(options, signal);
  const topology = await options.topologies.read(signal).catch((error: unknown) => {
    if (hasCode(error, 'unsupported')) throw refused(error.message);
    return undefined;
  });
  const old = reading.kind === 'record' && reading.record.system === own.system ? reading.record : undefined;
  const fresh = newRecord(node, old, own, seen, topology);
  const record = isByHand ? withUnprovenPromotion(fresh, old) : fresh;
  if (options.dryRun) {
    say(`without --dry-run, pgcm would write this record: ${describe(record)}`);
    say('pgcm would also delete the member list (topology) in etcd. pgcm supervise would publish a new one');
    return;
  }
  say(`pgcm writes this record: ${describe(record)}`);
  await write(options, record, reading, signal);
  say(
    'the record is written. pgcm has also deleted the member list (topology) in etcd. pgcm supervise will publish a new one',
  );
  say(
    `now only ${node} may be promoted. Wait until ${node} is the primary, and then start the other members. ` +
      `They can become eligible for promotion once they stream from ${node}`,
  );
}

function sayFound(
  reading: EntitlementReading,
  own: AdoptedData,
  seen: SeenRecord | undefined,
  say: (text: string) => void,
): void {
  const stored = reading.kind === 'bad' ? reading.why : 'none';
  say(`record in etcd: ${reading.kind === 'record' ? describe(reading.record) : stored}`);
  const newest =
    seen === undefined
      ? 'none'
      : `system identifier ${seen.system}; highest timeline ${seen.timeline}; counter ${seen.counter}`;
  say(`newest record that this node has seen: ${newest}`);
  say(`PostgreSQL on this node: system identifier ${own.system}; timeline ${own.timeline}; ${own.state}`);
}

/**
 * Returns the reason for refusing to write a new record, or undefined if the old record really is lost.
 * @param promoted this node, if it was promoted by hand. A record that does not confirm it entitles members that lack its commits.
 */
function whyNotLost(
  reading: EntitlementReading,
  own: AdoptedData,
  seen: SeenRecord | undefined,
  promoted: string | undefined,
): string | undefined {
  if (seen !== undefined && seen.system !== own.system) {
    return (
      `the data directory of this node has the system identifier ${own.system}, but the last entitlement record ` +
      `that this node saw had ${seen.system}. ` +
      'If you have copied the data of another cluster to this node on purpose, make this node forget that record: ' +
      'delete the file `highest` in the directory set by the option agent-state-dir. Then run pgcm adopt again'
    );
  }
  if (reading.kind !== 'record' || reading.record.system !== own.system) return undefined;
  if (whyOlder(reading.record, seen) !== undefined) return undefined;
  const { primary, timeline } = reading.record;
  if (promoted !== undefined && (primary !== promoted || timeline !== own.timeline)) return undefined;
  return (
    'the record in etcd is still valid, so nothing was lost. The record has the same system identifier as the data of ' +
    `this node, and this node has not seen a newer record. These members may be promoted: ${namesIn(reading.record)}. ` +
    `${reading.record.primary} was the last primary`
  );
}

async function requireOthersDown(
  { manager, listens, node, isNative, say }: AdoptOptions,
  signal: AbortSignal,
): Promise<void> {
  const view = await manager.look(signal);
  const { topology } = view;
  if (!topology.quorum) {
    throw refused(
      'the cluster manager has no quorum on this node, so it does not know whether the other members are down. The other ' +
        'members might be running in another network partition. Start a majority of the nodes, or remove the lost nodes ' +
        'from the cluster manager',
    );
  }
  const others = topology.members.filter(({ name }) => name !== node);
  const findings = await Promise.all(
    others.map((member) =>
      checkDown(
        member,
        () => addressOf(view, member.name),
        (address) => listens(address, signal),
        isNative,
      ),
    ),
  );
  for (const { name, text } of findings) say(`${name}: ${text}`);
  const up = findings.filter(({ down }) => !down).map(({ name }) => name);
  if (up.length === 0) return;
  throw refused(
    `pgcm could not prove that these members are down: ${up.join(', ')}. Stop PostgreSQL on these members through the ` +
      'cluster manager, or fence the nodes. Then run pgcm adopt again',
  );
}

/**
 * Checks whether PostgreSQL is down on a member. If the check cannot tell, the member counts as up.
 *
 * In a native cluster (pgcm runs PostgreSQL), a running standby is harmless: pgcm will not promote it without a valid
 * entitlement record. So this function returns `down: true` for that standby.
 */
async function checkDown(
  { name, online, unclean, role }: TopologyMember,
  findAddress: () => Address,
  listens: (address: Address) => Promise<boolean>,
  isNative: boolean,
): Promise<{ readonly name: string; readonly down: boolean; readonly text: string }> {
  if (unclean) {
    const text = 'the node is unclean: until the node has been fenced, PostgreSQL may still be running there';
    return { name, down: false, text };
  }
  if (isNative && online && role === 'standby') {
    return {
      name,
      down: true,
      text: 'PostgreSQL runs as a standby, which is safe: pgcm promotes a standby only if the record allows it',
    };
  }
  if (online && role !== 'stopped') {
    const text = `the node is online, and the cluster manager shows the role of PostgreSQL as ${role}`;
    return { name, down: false, text };
  }
  const state = online ? 'PostgreSQL is stopped' : 'the node is offline';
  try {
    const address = findAddress();
    const up = await listens(address);
    const text = up
      ? `the cluster manager says that ${state}, but a program listens on PostgreSQL's port at ${address}`
      : `${state}, and no program listens on PostgreSQL's port at ${address}`;
    return { name, down: !up, text };
  } catch (error) {
    const text = `the cluster manager says that ${state}, but pgcm could not check PostgreSQL's port: ${describeError(error)}`;
    return { name, down: false, text };
  }
}

/**
 * A record has a version number (`counter`), and stores the highest timeline ID reserved so far (`highest`). A member
 * ignores a record if it has already seen a higher value in either field. A member that is down may have seen higher
 * values than this node has, and would then ignore the new record. To prevent that, pgcm adds the margins below to the
 * values that this node knows. TIMELINES_AHEAD also skips timeline IDs that such a member may already have used.
 */
const TIMELINES_AHEAD = 16;
const COUNTERS_AHEAD = 1_000;

function newRecord(
  node: string,
  old: Entitlement | undefined,
  own: AdoptedData,
  seen: SeenRecord | undefined,
  topology: PublishedTopology | undefined,
): Entitlement {
  const published = topology?.systemIdentifier === own.system ? topology.timeline : 0;
  return {
    system: own.system,
    counter: Math.max(seen?.counter ?? 0, old?.counter ?? 0) + COUNTERS_AHEAD,
    primary: node,
    timeline: own.timeline,
    claim: undefined,
    entitled: new Map([[node, own.position]]),
    highest: Math.max(own.timeline, seen?.timeline ?? 0, old?.highest ?? 0, published) + TIMELINES_AHEAD,
    ...(old?.formerSystems && { formerSystems: old.formerSystems }),
    ...(own.adoptions?.length && { adoptions: own.adoptions }),
    ...(own.needsPromotion === true && { adopted: own.timeline }),
  };
}

async function write(
  { store }: AdoptOptions,
  record: Entitlement,
  { revision }: EntitlementReading,
  signal: AbortSignal,
): Promise<void> {
  const outcome = await store.adopt(record, revision, signal);
  switch (outcome.kind) {
    case 'made':
      return;
    case 'refused':
      throw refused(
        'another process has changed the record or the topology in etcd since pgcm read it: run pgcm adopt again',
      );
    case 'in-doubt':
      throw new PgcmError(
        'in-doubt',
        `it is not known whether etcd has stored the new record: ${outcome.why}. Run pgcm adopt again`,
      );
  }
}

function describe(record: Entitlement): string {
  const { counter, primary, timeline, highest } = record;
  return `primary ${primary} on timeline ${timeline}; may be promoted: ${namesIn(record)}; highest timeline ${highest}; counter ${counter}`;
}

/** The members that may be promoted. */
function namesIn({ entitled }: Entitlement): string {
  return [...entitled.keys()].join(', ');
}

function refused(text: string): PgcmError {
  return new PgcmError('refused', text);
}
