import type { Address } from '../../domain/address.js';
import type { TopologyMember, Topology } from '../../domain/cluster/topology.js';
import { switchoverTarget } from '../../domain/cluster/cluster.js';
import { PgcmError } from '../../domain/errors.js';
import type { WalSender } from '../../domain/checks/inspection.js';

/** @throws PgcmError if the cluster manager cannot move the primary now */
export function requireOperable({ quorum, primary }: Topology): void {
  if (!quorum)
    throw new PgcmError('no-quorum', 'this node has no connection to a majority of the cluster (no quorum)');
  if (primary.kind === 'none') throw new PgcmError('no-primary', `there is no primary: ${primary.why}`);
  if (primary.kind === 'several') {
    const names = primary.names.join(', ');
    const advice = 'Stop all applications that write, and find out which of these nodes has the right data';
    throw new PgcmError('two-primaries', `more than one node is the primary: ${names}. ${advice}`);
  }
}

/**
 * Chooses a standby that can be promoted now without losing an acknowledged commit. If `wanted` is given, considers
 * only the member with this name.
 * @throws PgcmError with the code `no-sync-standby` if there is no such standby. The message lists each member's state.
 */
export function moveTarget(topology: Topology, wanted: string | undefined): TopologyMember {
  requireOperable(topology);
  const target = findTarget(topology, wanted);
  if (target !== undefined) return target;
  const seen = topology.members.map(describeMember).join(', ');
  const kind = topology.asyncTargets === true ? 'standby' : 'synchronous standby';
  throw new PgcmError(
    'no-sync-standby',
    wanted === undefined
      ? `there is no ${kind} that can become the primary now: ${seen}`
      : `${wanted} is not a ${kind} that can become the primary now: ${seen}`,
  );
}

/** Like moveTarget, but returns undefined if there is no target. */
export function findTarget(topology: Topology, wanted: string | undefined): TopologyMember | undefined {
  if (!topology.quorum) return undefined;
  const candidates = topology.members.filter((member) => wanted === undefined || member.name === wanted);
  return switchoverTarget({ ...topology, members: candidates });
}

function describeMember({ name, role, syncState, online, unclean, barred }: TopologyMember): string {
  const state = `${name} ${role}/${syncState}${online ? '' : '/offline'}${unclean ? '/unclean' : ''}`;
  return barred === undefined ? state : `${state} (${barred})`;
}

/**
 * Verifies that the standby is synchronous now. The information from the cluster manager can be a few seconds old. So
 * this function checks `senders`, the rows of pg_stat_replication on the primary. The standby's row is found by
 * application_name or by address.
 * @throws PgcmError with the code `no-sync-standby` if the standby is not streaming synchronously
 */
export function requireStreamingSync(name: string, address: Address, senders: readonly WalSender[]): void {
  const its = senders.filter((sender) => sender.name === name || sender.address === address);
  const safe = its.some(
    ({ state, syncState }) => state === 'streaming' && (syncState === 'sync' || syncState === 'quorum'),
  );
  if (safe) return;
  const found =
    its.map(({ state, syncState }) => `${state}/${syncState}`).join(', ') || 'no row for this standby';
  throw new PgcmError(
    'no-sync-standby',
    `${name} (${address}) is not a synchronous standby that streams from this primary: pg_stat_replication shows ${found}`,
  );
}
