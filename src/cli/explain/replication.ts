import type { ExplainedGroup } from '../../domain/checks/explanation.js';

export const replicationGroup = {
  title: 'PostgreSQL',
  kinds: {
    'no-sync-standby': {
      means:
        'No standby is guaranteed to have every acknowledged commit. This is normal for about a second after a promotion, and `pgcm failover` waits up to 5 s.',
      risk: 'If the primary is lost now, no standby can safely be promoted.',
      cure: 'Start a standby. If one streams, look at `pg_stat_replication` and `synchronous_standby_names` on the primary.',
      see: ['troubleshooting.md#a-failover-might-not-work'],
    },
    'member-down': {
      means: 'A member is offline or stopped, or receives no WAL.',
      risk: 'It cannot be promoted, and the primary keeps WAL for it.',
      cure: 'Start its host and `pgcm-supervise`. If they run, `pgcm status` shows what the member waits for.',
      see: ['troubleshooting.md#a-standby-is-down'],
    },
    'two-writers': {
      means: 'PostgreSQL runs as a primary on two members.',
      risk: 'Their data can diverge, and pgcm does not merge it.',
      cure: 'Stop the applications that write. Find out which member has the right data before you change either.',
      see: ['troubleshooting.md#two-primaries'],
    },
    'not-a-candidate': {
      means:
        'The node in `--to` is already the primary, is not a member of the cluster, or may not be promoted.',
      risk: 'None.',
      cure: 'Choose another standby, or leave out `--to`.',
    },
    lag: {
      means: 'The flush lag of the standby exceeds `max-lag`.',
      risk: 'Clients would wait while it catches up.',
      cure: "Try again when there are fewer writes. If the lag stays, check the standby's network and disk.",
    },
    'stale-walsender': {
      means:
        'A receiver of WAL, such as a standby, does not answer. In a native cluster, this is a notice, unless it concerns the target.',
      risk: 'The shutdown of the old primary would wait for it.',
      cure: 'Repair the receiver, or terminate its walsender with `pg_terminate_backend`.',
    },
    blocker: {
      means: 'A transaction is older than `pause-timeout`, or older than 1 s and `idle in transaction`.',
      risk: 'It would delay the pause, while other clients wait.',
      cure: 'Wait for its end. `--terminate-blockers` terminates such sessions, which rolls back their transactions.',
      see: ['operations.md#long-transactions'],
    },
  },
} satisfies ExplainedGroup;
