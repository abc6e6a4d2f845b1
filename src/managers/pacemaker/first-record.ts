import type { EntitlementStore } from '../../domain/replication/entitlement.js';
import type { StandbyData } from '../../domain/server.js';

export interface FirstRecordOptions {
  readonly member: string;
  /** All members, including this one. */
  readonly members: readonly string[];
  /** How many PostgreSQL instances Pacemaker is configured to run (clone-max). */
  readonly instances: number;
  /** Asks a member about its data. @throws PgcmError if that member does not answer, or is not a standby */
  readonly ask: (member: string, signal: AbortSignal) => Promise<StandbyData>;
  readonly store: Pick<EntitlementStore, 'read' | 'write'>;
}

/**
 * Creates the first entitlement record of a new cluster. The record lists the members that may be promoted. Once all
 * members are reachable, the member with the most WAL creates the record. A tie goes to the member whose name sorts
 * first.
 *
 * This host's option `cluster-members` must list all members. If the most recent primary were missing from the list, a
 * member with less WAL could create the record, and commits would be lost. To detect an incomplete list, pgcm compares
 * the length of the list with Pacemaker's clone-max. Each host has its own list, but clone-max is one setting for the
 * whole cluster.
 * @returns the reason why the record cannot be created. Returns undefined if the record now exists, or if it is up to
 * another member to create it.
 */
export async function createFirstRecord(
  options: FirstRecordOptions,
  signal: AbortSignal,
): Promise<string | undefined> {
  const { member, members, instances, ask, store } = options;
  if (members.length !== instances) {
    return (
      `the pgcm option cluster-members on ${member} lists ${members.length} members, but clone-max of the resource ` +
      `is ${instances}. List all members in cluster-members, and set clone-max to the number of members`
    );
  }
  const found = await Promise.all(members.map(async (name) => ({ name, ...(await ask(name, signal)) })));
  const systems = new Set(found.map(({ system }) => system));
  if (systems.size > 1) {
    return `the members have data from different clusters: ${found.map(({ name, system }) => `${name} ${system}`).join(', ')}`;
  }
  const [best] = found.sort(
    (one, other) =>
      other.timeline - one.timeline ||
      Number(other.position - one.position) ||
      (one.name < other.name ? -1 : 1),
  );
  if (best?.name !== member) return undefined;
  const reading = await store.read(signal);
  if (reading.kind !== 'missing') return undefined;
  const { system, timeline, position } = best;
  const record = {
    system,
    timeline,
    counter: 1,
    primary: member,
    claim: undefined,
    highest: timeline,
    entitled: new Map([[member, position]]),
  };
  await store.write(record, reading.revision, signal);
  return undefined;
}
