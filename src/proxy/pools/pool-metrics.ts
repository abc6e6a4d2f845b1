import { gaugeBy, type Metric } from '../../domain/metrics.js';
import { MOST_DATABASES } from '../../domain/routing/pool-state.js';
import type { DatabaseUse } from '../../domain/routing/pool-waits.js';
import type { LoadWatch } from './load-watch.js';

export function poolMetrics(loads: readonly LoadWatch[]): readonly Metric[] {
  const byDatabase = (name: string, of: Exclude<keyof DatabaseUse, 'database'>, help: string): Metric => ({
    name,
    type: 'gauge',
    help,
    labels: ['endpoint', 'database'],
    read: () =>
      loads.flatMap(({ endpoint, databases }) =>
        databases.value.map((use) => ({ value: use[of], labels: { endpoint, database: use.database } })),
      ),
  });
  return [
    byDatabase(
      'pgcm_database_clients',
      'clients',
      `The clients of each database. The ${MOST_DATABASES} busiest databases of an endpoint are named, and the others are summed up without a name.`,
    ),
    byDatabase(
      'pgcm_database_clients_waiting',
      'waiting',
      'How many of these clients wait for a connection.',
    ),
    byDatabase(
      'pgcm_database_server_connections',
      'servers',
      'The connections of their pools to PostgreSQL.',
    ),
    gaugeBy(
      'endpoint',
      'pgcm_pgbouncer_cpu_ratio',
      'The share of one processor that a PgBouncer uses. It cannot use more than 1. Absent without clients.',
      () => loads.map(({ endpoint, processorShare }) => [endpoint, processorShare]),
    ),
  ];
}
