import { parseAddress, quote, type Address } from '../address.js';
import { PgcmError } from '../errors.js';
import type { ReplicaHealth } from '../replication/replica-health.js';
import { replayLagOf, type PublishedMember, type PublishedTopology } from '../cluster/published-topology.js';
import type { Milliseconds } from '../time.js';
import type { Detour } from '../operations/import.js';

/**
 * A cluster member, as shown to configuration templates. Its name and address can be written to any configuration file
 * without escaping.
 */
export interface ViewedMember {
  readonly name: string;
  readonly address: Address;
  readonly role: 'primary' | 'standby' | 'stopped' | 'unknown';
  readonly syncState: PublishedMember['syncState'];
  /** The replication lag in bytes, or undefined if it is unknown. */
  readonly lag: number | undefined;
  /** Whether read-only clients may be sent to this member. Always true for the primary. */
  readonly healthy: boolean;
}

/** All values that templates can use. */
export interface RouteView {
  /** Whether PgBouncer pools prepared statements. Set only for PgBouncer's own template. */
  readonly preparedStatements?: boolean;
  /** The cluster's silence-timeout. It is no variable of the templates. */
  readonly silenceTimeout?: Milliseconds;
  /** No variable of the templates either. */
  readonly detour?: Detour;
  /**
   * The address of the primary, from the route key in etcd. etcd also has a list of the members and their roles. If
   * that list shows a different primary, templates still get the address from the route key.
   */
  readonly host: Address;
  readonly sync: ViewedMember | undefined;
  readonly standbys: readonly ViewedMember[];
  /**
   * The members to which read-only clients may be sent. If no standby is healthy and the option replica-fallback is
   * "primary", this list contains the primary. A standby that is about to be stopped or promoted, or whose pgcm is
   * down, is listed only if readers have nowhere else to go.
   */
  readonly replicas: readonly ViewedMember[];
  /** All members with a known address, except the excluded members (see `refused`). */
  readonly members: readonly ViewedMember[];
  /** Undefined if etcd has no topology (the published state of all members). */
  readonly cluster:
    | {
        readonly systemIdentifier: string;
        readonly timeline: number;
        readonly state: 'up' | 'lost';
      }
    | undefined;
  /** One log message for each member that was excluded because its name or address is unsafe or not allowed. */
  readonly refused: readonly string[];
}

/** The destination for read-only clients while no standby is healthy. */
export type ReplicaFallback = 'none' | 'primary';

/** Matches names that are valid both as an HAProxy server name and as a host name. */
const NAME = /^[A-Za-z0-9][A-Za-z0-9._-]{0,127}$/;

/**
 * Combines the route (the published address of the primary) and the topology (the published state of all members). They
 * are read separately, so one of them may be newer. If they disagree about the primary, the route wins.
 */
export function routeView(
  host: Address,
  topology: PublishedTopology | undefined,
  health: ReplicaHealth,
  fallback: ReplicaFallback,
  allows: (address: Address) => boolean = () => true,
): RouteView {
  const members: ViewedMember[] = [];
  const refused: string[] = [];
  for (const member of topology?.members ?? []) {
    // A missing address is normal: the node is down, or `pgcm supervise` has only just started there.
    if (member.address === '') continue;
    try {
      const seen = viewed(member, host, health);
      if (allows(seen.address)) members.push(seen);
      else refused.push(`${seen.name}: route-allow does not allow its address ${seen.address}`);
    } catch (error) {
      refused.push((error as PgcmError).message);
    }
  }
  members.sort((one, other) => (one.name < other.name ? -1 : 1));
  const standbys = members.filter(({ role }) => role === 'standby');
  const healthy = standbys.filter((member) => member.healthy);
  const primary = members.find(({ role }) => role === 'primary') ?? unnamedPrimary(host);
  const where = (holds: (member: PublishedMember) => boolean): readonly ViewedMember[] =>
    members.filter(({ name }) => topology?.members.some((one) => one.name === name && holds(one)));
  const draining = where((member) => member.draining === true);
  const choices = [
    healthy.filter((member) => !draining.includes(member)),
    fallback === 'primary' ? [primary] : [],
    healthy,
    where((member) => streamsWithoutPgcm(member, topology?.timeline ?? 0)).filter(
      (member) => member !== primary,
    ),
  ];
  return {
    host,
    sync: healthy.find(({ syncState }) => syncState === 'sync'),
    standbys,
    replicas: choices.find(({ length }) => length > 0) ?? [],
    members,
    cluster: topology && {
      systemIdentifier: topology.systemIdentifier,
      timeline: topology.timeline,
      state: topology.primary.state,
    },
    ...(topology?.silenceTimeout !== undefined && { silenceTimeout: topology.silenceTimeout }),
    refused,
  };
}

/** True while pgcm is being restarted on a standby: its role is unknown, but it still replays all WAL. */
function streamsWithoutPgcm(member: PublishedMember, timeline: number): boolean {
  const { role, up, closed } = member;
  return role === 'unknown' && !up && replayLagOf(member, timeline) === 0 && closed !== true;
}

/** @throws PgcmError with the code `bad-address` if the name or address is not safe to write to a configuration file */
function viewed(member: PublishedMember, host: Address, health: ReplicaHealth): ViewedMember {
  const { name, syncState, lag } = member;
  if (!NAME.test(name)) {
    throw new PgcmError('bad-address', `${quote(name)} is not a safe name for a configuration file`);
  }
  const address = parseAddress(member.address);
  const isPrimary = address === host;
  // The topology may show this member as the primary while the route points elsewhere. The member is then being
  // promoted or stopped, so report its role as 'unknown'.
  const role = isPrimary ? 'primary' : member.role === 'primary' ? 'unknown' : member.role;
  const isHealthy = role === 'standby' && health.get(name)?.healthy === true;
  return { name, address, role, syncState, lag, healthy: isPrimary || isHealthy };
}

function unnamedPrimary(host: Address): ViewedMember {
  return {
    name: 'primary',
    address: host,
    role: 'primary',
    syncState: 'unknown',
    lag: undefined,
    healthy: true,
  };
}
