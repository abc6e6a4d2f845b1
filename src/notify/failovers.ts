import { LOSS_ENTRY } from '../domain/checks/losses.js';
import type { PublishedTopology } from '../domain/cluster/published-topology.js';
import type { JournalEntry } from '../domain/operations/operation.js';
import type { SeenFailover } from './notifier.js';

/** The last failover of a native cluster. The journal has its newest entry first. */
export function lastFailover(journal: readonly JournalEntry[]): SeenFailover | undefined {
  const entry = journal.find(({ kind }) => kind === 'failover');
  return entry && { id: entry.id, text: entry.text, primary: entry.primaries?.to ?? '' };
}

export const lastLoss = (journal: readonly JournalEntry[]): JournalEntry | undefined =>
  journal.find(({ kind }) => kind === LOSS_ENTRY);

/** Other cluster managers add no failover to the journal. So each new primary counts, unless a switchover of pgcm runs. */
export function primaryChanges(
  isSwitchover: () => boolean,
  onFailover: (failover: SeenFailover) => void,
): (topology: Pick<PublishedTopology, 'primary'> | undefined) => void {
  let old = '';
  return (topology) => {
    if (topology === undefined) return;
    const { name, since } = topology.primary;
    if (old !== '' && name !== old && !isSwitchover())
      onFailover({ id: `${name} ${since}`, primary: name, text: `${name} has replaced ${old}` });
    old = name;
  };
}
