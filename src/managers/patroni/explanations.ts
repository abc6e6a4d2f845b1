import type { ExplainedGroup } from '../../domain/checks/explanation.js';

export const patroniGroup = {
  title: 'With Patroni',
  kinds: {
    'no-access': {
      means: "`supervise` is not authorized to request a switchover through Patroni's REST API.",
      risk: "`pgcm failover` does not work. Patroni's own failover does.",
      cure: 'Set `patroni-user` and `patroni-password-file`, or add the host to `restapi.allowlist`, as the finding says.',
      see: ['patroni.md#fix-a-problem'],
    },
    'scheduled-switchover': {
      means: 'Somebody has scheduled a switchover in Patroni.',
      risk: 'Clients are not paused for it.',
      cure: 'Wait for it, or run `patronictl flush CLUSTER switchover`.',
    },
    'no-role': {
      means:
        'pgcm has no login role in PostgreSQL, so it cannot run CHECKPOINT before the pause. This needs `--force` if more than 1 GB of WAL was written in the last 5 min.',
      risk: "Clients wait for Patroni's checkpoint.",
      cure: 'Create the role.',
      see: ['patroni.md#a-role-in-postgresql'],
    },
    'strict-mode': {
      means: 'Patroni has `synchronous_mode_strict`.',
      risk: 'Commits on the new primary wait until a standby has connected to it.',
      cure: 'Nothing.',
    },
    nosync: {
      means: 'This member has the tag `nosync`, so it never becomes a synchronous standby.',
      risk: 'A switchover cannot promote it.',
      cure: 'Choose another member, or remove the tag.',
    },
  },
  remarks: {
    maintenance: 'Patroni is paused. Run `patronictl resume` instead.',
    'no-primary':
      'No member is the primary, or the whole cluster is a standby cluster. Look at `patronictl list`.',
    'not-a-candidate': 'The member may have the tag `nofailover`, or `failover_priority: 0`.',
    'standby-down': 'If the standby hangs while connected, it delays the shutdown of the old primary.',
    'pending-restart':
      'A switchover restarts only the old primary. Restart the other members with `patronictl restart`.',
    'no-answer': 'This is only a notice, as long as one `supervise` still works.',
    unreachable: 'This is only a notice, as long as one `supervise` still works.',
  },
} satisfies ExplainedGroup;
