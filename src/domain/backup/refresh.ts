import { running, type Operation } from '../operations/operation.js';
import { memberIn, type Spec } from '../operations/spec.js';
import { CLONE_SETTING } from './backup.js';
import type { Coordination } from '../cluster/coordination.js';

/** A refresh is a restore of a clone from the repository of its source. In the end, it deletes the old data. */
export const isRefresh = (operation: Operation | undefined): boolean =>
  operation?.kind === 'restore' && operation.action === 'refresh';

/** Whether a member may still have data from before a refresh. One that was absent keeps `restored` in the spec. */
export const hasUnsettledRefresh = (known: Pick<Coordination, 'spec' | 'operations'> | undefined): boolean =>
  isRefresh(running(known?.operations)) ||
  isRefresh(known?.operations?.find(({ id }) => id === known.spec?.restored?.id));

/** @param member restores the data, and becomes the primary */
export function whyNoRefresh(spec: Spec | undefined, member: string): string | undefined {
  if (spec?.settings[CLONE_SETTING] !== 'on')
    return `${member} belongs to a cluster that is not marked as a clone, so its data stays. Make a clone on a new host, without --discard-data`;
  if (memberIn(spec, member).priority === 0)
    return `a refresh would make ${member} the primary, but its priority is 0. Run the command on another member`;
  return undefined;
}
