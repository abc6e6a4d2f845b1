import { counter, counterBy, gauge, gaugeBy, type Metric } from '../domain/metrics.js';
import { monotonic } from '../util/time/clock.js';
import type { Latest } from '../util/tasks/latest.js';
import type { HoldWatch } from './holding/hold-watch.js';
import type { OutputState } from './outputs/output-updater.js';
import type { RouteApplier } from './routing/route-applier.js';
import type { RouteState } from './routing/route-applier.js';
import type { ProxyRehearsal } from '../domain/checks/rehearsal.js';
import type { LoadWatch } from './pools/load-watch.js';
import { poolMetrics } from './pools/pool-metrics.js';
import type { QueueWatch } from './pools/queue-watch.js';

export interface ProxyMetricsSources {
  readonly proxy: Pick<
    RouteApplier,
    'state' | 'published' | 'publishedAt' | 'verified' | 'reloads' | 'failures' | 'writes'
  >;
  readonly hold: Pick<HoldWatch, 'state' | 'counts'>;
  readonly outputs: readonly Latest<OutputState>[];
  readonly waiting?: readonly Pick<QueueWatch, 'endpoint' | 'queues'>[];
  readonly loads?: readonly LoadWatch[];
  readonly rehearsal?: Latest<ProxyRehearsal> | undefined;
}

const STATES = ['waiting', 'applying', 'failing', 'applied'] as const satisfies readonly RouteState['kind'][];

export function proxyMetrics({
  proxy,
  hold,
  outputs,
  rehearsal,
  waiting = [],
  loads = [],
}: ProxyMetricsSources): readonly Metric[] {
  return [
    gauge(
      'pgcm_route_revision',
      'The etcd revision of the newest route. The route is the published address of the primary.',
      () => proxy.published && Number(proxy.published.revision),
    ),
    gauge(
      'pgcm_route_age_seconds',
      'Time since this daemon first read the newest published route.',
      () => proxy.publishedAt && (monotonic() - proxy.publishedAt) / 1_000,
    ),
    gauge(
      'pgcm_route_applied_revision',
      'The etcd revision of the newest route that has been applied to all PgBouncers on this host.',
      () => proxy.verified.value && Number(proxy.verified.value.route.revision),
    ),
    gaugeBy(
      'state',
      'pgcm_route_state',
      'What the proxy is doing with the newest route. The current state has the value 1, all other states have 0.',
      () => STATES.map((state) => [state, proxy.state.kind === state]),
    ),
    gauge(
      'pgcm_proxy_rehearsal_failures',
      'Number of things that a failover would need of this host, and that do not work, such as the login to a member.',
      () => rehearsal?.value.failures.length,
    ),
    counterBy('bouncer', 'pgcm_reloads_total', 'Successful RELOADs of each PgBouncer.', () => [
      ...proxy.reloads,
    ]),
    counter(
      'pgcm_config_writes_total',
      'How often this daemon has changed the config file of PgBouncer.',
      () => proxy.writes,
    ),
    counterBy(
      'part',
      'pgcm_route_failures_total',
      'Failed attempts to apply a route. The label says where the failure was: "config" (the config file) or "bouncer" (a PgBouncer).',
      () => [...proxy.failures],
    ),
    gaugeBy(
      'output',
      'pgcm_output_ok',
      'Whether the last update of each output (a config file for a program other than PgBouncer) succeeded.',
      () => outputs.map(({ value: { name, error } }) => [name, error === '']),
    ),
    gaugeBy(
      'endpoint',
      'pgcm_pool_clients_waiting',
      'How many clients wait for a connection of their pool. 0 during a pause or a hold.',
      () =>
        waiting.map(({ endpoint, queues }) => [
          endpoint,
          queues.reduce((sum, one) => sum + one.clientsWaiting, 0),
        ]),
    ),
    gaugeBy(
      'endpoint',
      'pgcm_pool_longest_wait_seconds',
      'The longest present wait for a connection of a pool. The time of a pause or a hold does not count.',
      () =>
        waiting.map(({ endpoint, queues }) => [
          endpoint,
          Math.max(0, ...queues.map((one) => one.longestWait)) / 1_000,
        ]),
    ),
    ...poolMetrics(loads),
    gauge(
      'pgcm_hold_active',
      'Whether PgBouncer makes clients wait because the primary accepts no clients.',
      () => hold.state.value.kind === 'held',
    ),
    gauge(
      'pgcm_hold_over',
      'Whether the primary has been unavailable for longer than hold-timeout. If so, clients get errors instead of waiting.',
      () => hold.state.value.kind === 'over',
    ),
    gauge(
      'pgcm_hold_age_seconds',
      'Time since the primary stopped accepting clients. This metric is absent while the primary is available.',
      () => {
        const { value } = hold.state;
        return value.kind === 'none' ? undefined : (monotonic() - value.since) / 1_000;
      },
    ),
    counterBy(
      'outcome',
      'pgcm_holds_total',
      'How many holds (pauses after the loss of the primary) have ended, by outcome: "route" (there is a new primary), ' +
        '"recovered" (the old primary is back), or "over" (hold-timeout expired).',
      () => [...hold.counts],
    ),
  ];
}
