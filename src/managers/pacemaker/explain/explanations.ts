import type { ExplainedGroup } from '../../../domain/checks/explanation.js';

export const pacemakerGroup = {
  title: 'With Pacemaker',
  kinds: {
    'two-primaries': {
      means: 'Pacemaker has two primaries.',
      risk: 'Their data can diverge, and pgcm does not merge it.',
      cure: 'Stop the applications that write. Look at `crm_mon -1rf`, and find out which member has the right data.',
      see: ['troubleshooting.md#two-primaries'],
    },
    'failed-action': {
      means:
        'An action, such as start or monitor, failed on the PostgreSQL resource. pgcm does not check other resources or fencing devices: `crm_mon -1rf` shows those.',
      risk: 'Pacemaker may not start or promote that member.',
      cure: 'Repair the cause. Then run the `crm_resource --cleanup` that the finding shows.',
      see: ['pacemaker.md#fix-a-problem'],
    },
    'pending-action': {
      means: 'Pacemaker is still busy with an action.',
      risk: 'A move would wait behind it.',
      cure: 'Wait. `pgcm failover` does so for up to 10 s.',
      see: ['pacemaker.md#fix-a-problem'],
    },
    'unclean-node': {
      means: 'Pacemaker has lost a node, and has not fenced it yet.',
      risk: 'Pacemaker promotes no member meanwhile.',
      cure: 'Wait. If fencing fails, power the node off by hand. Only then confirm to Pacemaker that it is off.',
      see: ['pacemaker.md#fix-a-problem'],
    },
    'unsupported-agent': {
      means: 'The resource agent PAF manages PostgreSQL.',
      risk: 'pgcm cannot move the primary.',
      cure: 'Use `ocf:pgcm:postgresql` or `ocf:heartbeat:pgsql`.',
      see: ['pacemaker.md#choose-a-resource-agent'],
    },
    preference: {
      means: 'A location constraint that pgcm did not create binds PostgreSQL to a node.',
      risk: 'It can prevent a move, or move the primary back.',
      cure: 'Remove it if it is no longer needed. pgcm never changes such constraints.',
      see: ['pacemaker.md#fix-a-problem'],
    },
    ban: {
      means: 'A location constraint that pgcm did not create bans PostgreSQL from a node.',
      risk: 'That member cannot be promoted.',
      cure: "Find out who made it. If it was the stock agent, replace the member's data before you remove the ban.",
      see: ['pacemaker.md#with-the-stock-agent'],
    },
    'move-blocked': {
      means: "Pacemaker's scheduler would not move the primary, or not keep it there.",
      risk: 'Clients would be paused in vain.',
      cure: 'Change the constraints that the finding names.',
      see: ['pacemaker.md#a-virtual-address-on-the-primary'],
    },
    'moves-along': {
      means:
        'Pacemaker moves, stops or restarts other resources with the primary, or may move the primary back afterwards.',
      risk: 'Users of these resources are not paused. Nor are clients when the primary moves back.',
      cure: 'Check that this is what you want.',
      see: ['pacemaker.md#a-virtual-address-on-the-primary'],
    },
  },
  remarks: {
    'no-quorum': 'This node is cut off, or too many nodes are down.',
    'no-primary': 'Look at `crm_mon -1rf`.',
    maintenance:
      'The cause is maintenance mode of the cluster or a node, standby mode of a node that still runs PostgreSQL, an unmanaged PostgreSQL resource, or `stop-all-resources`. Undo that setting instead.',
    'standby-down':
      'A node is in standby mode, or offline. This is only a notice, and `pgcm status` shows it as `member-down`.',
  },
} satisfies ExplainedGroup;
