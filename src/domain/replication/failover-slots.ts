import { slotOf } from './entitlement.js';
import { isBarrier, standbysIn } from './synchronous-names.js';

/**
 * A failover slot is a logical replication slot that PostgreSQL copies to the standbys. Its consumer receives a change
 * only after the physical slots in synchronized_standby_slots have confirmed it. The code calls this setting the gate.
 * test/model/consumers.ts checks when it changes.
 */
export const GATE = 'synchronized_standby_slots';

/** No slot has this name, so consumers wait. */
export const CLOSED_GATE = 'pgcm_barrier';

/**
 * The gate that goes with this value of synchronous_standby_names. Consumers wait for the same standbys as commits. So
 * the rules that keep an acknowledged commit also keep a change that a consumer has seen.
 */
export function gateFor(names: string): string {
  return isBarrier(names) ? CLOSED_GATE : standbysIn(names).map(slotOf).join(',');
}

/**
 * A setting of pgcm's own. On the primary, `on` says that the gate is in effect, so the standbys may copy the failover
 * slots. On a standby, it says that the standby does so.
 */
export const COPYING = 'pgcm.copy_slots';
