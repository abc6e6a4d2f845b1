import type { ExplainedGroup } from '../../domain/checks/explanation.js';

export const nodesGroup = {
  title: 'pgcm on the nodes, and etcd',
  kinds: {
    'no-answer': {
      means: 'The `supervise` of this node does not answer.',
      risk: 'pgcm cannot check this node, and the node may miss a failover.',
      cure: 'Check its host, `systemctl status pgcm-supervise` there, and its address in `failover-api-endpoints`.',
      see: ['troubleshooting.md#a-daemon-is-down-or-cut-off'],
    },
    unreachable: {
      means:
        'A switchover cannot reach the `supervise` of this node. For a standby of a native cluster, this is overridable.',
      risk: 'The clients of that host might not be paused.',
      cure: 'Check its host, `systemctl status pgcm-supervise` there, and its address in `failover-api-endpoints`.',
      see: ['troubleshooting.md#a-daemon-is-down-or-cut-off'],
    },
    unhealthy: {
      means: 'The cluster manager, PostgreSQL or etcd does not work on this node.',
      risk: 'The switchover could fail half-way.',
      cure: 'Repair the part that the finding names. The log of `supervise` there has the details.',
    },
    'manager-silent': {
      means:
        'The cluster manager does not answer on this node. In a native cluster, the node cannot read etcd.',
      risk: 'pgcm cannot tell whether a move is safe.',
      cure: 'Start or repair the cluster manager, or etcd.',
      see: ['troubleshooting.md#a-daemon-is-down-or-cut-off'],
    },
    'not-inspected': {
      means: 'The `supervise` of this node did not deliver the data for the checks.',
      risk: 'pgcm cannot tell whether a move is safe.',
      cure: 'If that `supervise` is too old, update it. Otherwise read its log.',
    },
    'no-endpoint': {
      means: "pgcm cannot reach `supervise` on the primary's node.",
      risk: 'The primary is not checked, and cannot be moved.',
      cure: 'Start `supervise` there, or add its API address to `failover-api-endpoints`.',
      see: ['troubleshooting.md#a-daemon-is-down-or-cut-off'],
    },
    'other-job': {
      means: 'Another job is running.',
      risk: 'The two could harm each other.',
      cure: 'Wait for it. `pgcm operations` lists the jobs.',
      see: ['operations.md#jobs-that-wait-for-each-other'],
    },
    'lock-held': {
      means: 'Another `pgcm failover` or `pgcm cleanup` holds the lock.',
      risk: 'None.',
      cure: 'Wait for it. The lock of a dead command expires after 10 s, and that of pgsql-cluster-manager after 60 s.',
      see: ['troubleshooting.md#a-failover-command-died'],
    },
    'leftover-move': {
      means: 'A `pgcm failover` command died, and the cluster manager still has its request.',
      risk: 'The primary may still move, without a pause.',
      cure: '`supervise` withdraws the request within a minute. To do so now, run `pgcm cleanup`.',
      see: ['troubleshooting.md#a-failover-command-died'],
    },
    'etcd-silent': {
      means: 'At least one request to etcd got no answer.',
      risk: 'The status is incomplete. If etcd is down, no failover works.',
      cure: 'Check that etcd runs, and that this host reaches it.',
      see: ['troubleshooting.md#etcd-is-down', 'troubleshooting.md#a-host-answers-slowly'],
    },
    'no-route': {
      means: "etcd does not have the primary's address.",
      risk: 'Proxies cannot learn where the primary is.',
      cure: "`supervise` corrects this by itself. If the finding stays, its log on the primary's node says why.",
      see: ['troubleshooting.md#a-daemon-is-down-or-cut-off'],
    },
    'wrong-route': {
      means: "The primary's address in etcd is wrong.",
      risk: 'Proxies send their clients to the wrong member.',
      cure: "`supervise` corrects this by itself. If the finding stays, its log on the primary's node says why.",
      see: ['troubleshooting.md#a-daemon-is-down-or-cut-off'],
    },
    'no-history': {
      means: '`pgcm history` has no comparable switchover yet.',
      risk: 'pgcm cannot estimate how long clients will wait.',
      cure: 'Nothing.',
    },
    'notify-off': {
      means: 'The cluster was restored from backups, which do not have the URLs for notifications.',
      risk: 'Nobody is told of a failover or a problem.',
      cure: 'Run `pgcm notify setup URL`, or `pgcm notify off` to do without.',
      see: ['notifications.md'],
    },
    'notify-failing': {
      means: 'The receiver of notifications fails or hangs. A failed heartbeat is a note.',
      risk: 'You may miss a failover or a problem.',
      cure: 'Repair the receiver, and run `pgcm notify test`.',
      see: ['notifications.md'],
    },
    unreadable: {
      means: 'A record in etcd is damaged.',
      risk: 'pgcm cannot check or use what it describes.',
      cure: 'The finding names the record. Check that all hosts have the same pgcm, and whether another program writes to its keys. Do not delete keys on a guess.',
      see: ['install.md#what-stays-compatible'],
    },
    certificate: {
      means: "A certificate expires within 30 days, or a database host lacks your company's.",
      risk: 'Connections that verify it fail after its end.',
      cure: "For a host's certificate, run `systemctl start pgcm-renew` there, and read that unit's log. Replace any other certificate.",
      see: ['troubleshooting.md#a-certificate-expires'],
    },
    'certificate-files': {
      means: "The files of your company's certificate cannot be used.",
      risk: 'The last good one stays in use, also after a failover, until it expires.',
      cure: 'Correct the files, and run `pgcm certificates clients` there.',
      see: ['certificates.md#renew-it'],
    },
    'not-known': {
      means: 'pgcm could not find out something about a node.',
      risk: 'A problem may be hidden.',
      cure: 'The finding says what is missing. Run `pgcm status` again, and check that host if it stays.',
      see: ['troubleshooting.md#a-host-answers-slowly'],
    },
  },
} satisfies ExplainedGroup;
