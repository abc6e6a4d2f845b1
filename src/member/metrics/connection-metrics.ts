import type { ConnectionSlots } from '../../domain/checks/checkup.js';
import { gauge, type Metric } from '../../domain/metrics.js';
import type { CheckupWatch } from '../observe/checkup-watch.js';

interface Source {
  readonly checkups: Pick<CheckupWatch, 'checked'>;
}

export function connectionMetrics({ checkups }: Source): readonly Metric[] {
  const slots = (): ConnectionSlots | undefined => checkups.checked.checkup?.server?.connections;
  return [
    gauge(
      'pgcm_connections_used',
      'Number of the slots of max_connections that are in use on this node.',
      () => slots()?.used,
    ),
    gauge(
      'pgcm_connections_limit',
      'The number of used slots at which PostgreSQL refuses ordinary clients: max_connections without the reserved slots.',
      () => {
        const found = slots();
        return found && found.total - found.reserved;
      },
    ),
  ];
}
