import type { LocalRoles } from '../../domain/replication/local-role.js';
import { isBarrier, standbysIn } from '../../domain/replication/synchronous-names.js';
import type { SharedState } from '../shared.js';

/** Whether a member that may be promoted is not streaming from this primary. Such a member may have replaced it. */
export async function lacksStandby(
  member: string,
  shared: Pick<SharedState, 'record' | 'recalled' | 'seen'>,
  local: Pick<LocalRoles, 'standbys'>,
  signal: AbortSignal,
): Promise<boolean> {
  const { record, recalled, seen } = shared;
  if (record !== undefined && record.kind !== 'record') return false;
  const { names, streaming } = await local.standbys(signal);
  const isMissing = (name: string): boolean => name !== member && !streaming.includes(name);
  if (record !== undefined) return [...record.record.entitled.keys()].some(isMissing);
  // etcd has not answered since pgcm started. Commits wait for every entitled standby, so synchronous_standby_names
  // lists them all. Only a barrier may leave some out. Without a barrier, an outdated list could only add standbys that
  // are no longer entitled, and would stop the primary for nothing.
  const isUseful = recalled?.counter === seen?.counter || isBarrier(names);
  return [...standbysIn(names), ...(isUseful ? (recalled?.entitled ?? []) : [])].some(isMissing);
}
