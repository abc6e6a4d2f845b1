import type { ExplainedGroup } from '../../domain/checks/explanation.js';

export const proxiesGroup = {
  title: 'PgBouncer and its proxies',
  kinds: {
    'session-pooling': {
      means: 'Some clients use session pooling.',
      risk: 'A pause would wait until they disconnect.',
      cure: 'If the relay is down, start it. In a setup by hand, use transaction pooling, and the session endpoint for such clients.',
      see: ['connect.md'],
    },
    'query-wait-timeout': {
      means: "PgBouncer's `query_wait_timeout` is too short.",
      risk: 'It could disconnect waiting clients before the pause ends.',
      cure: 'Raise `query_wait_timeout`, or lower `pause-expiry`.',
    },
    'stale-proxy': {
      means: 'The proxy reports a problem, or its PgBouncer does not point to the current primary.',
      risk: 'Its clients may fail, or still use the old primary.',
      cure: '`journalctl -u pgcm-proxy` on its host shows why. Remove the cause: the proxy keeps trying.',
      see: ['troubleshooting.md#a-proxy-does-not-follow-the-primary'],
    },
    'endpoint-broken': {
      means:
        'The PgBouncer of the session or the read-only endpoint is down, or does not take its configuration.',
      risk: 'Clients of that endpoint fail on that host.',
      cure: 'Run `systemctl status pgcm-pgbouncer@session` or `pgcm-pgbouncer@read-only` there.',
      see: ['install.md#what-a-host-runs'],
    },
    'no-relay': {
      means: 'PgBouncer leads to PostgreSQL directly, because the relay of its host is down, or not set up.',
      risk: 'A switchover closes the sessions of that host.',
      cure: 'Follow the advice in the finding.',
      see: ['connect.md#the-relay'],
    },
    'old-relay': {
      means: 'An update has left the relay or a PgBouncer running, because a restart closes its sessions.',
      risk: 'It lacks the fixes of that update.',
      cure: 'Restart the unit that the finding names. The relay does so by itself once it has no session.',
      see: ['connect.md#the-relay'],
    },
    'absent-address': {
      means: 'A host lacks an address of its `--listen`.',
      risk: 'Clients cannot connect to that address.',
      cure: "Unless it appears later, run `pgcm listen ADDRESS` there. That restarts the host's PgBouncers.",
    },
    'no-health-checks': {
      means: 'Only some database hosts have `--listen`.',
      risk: 'A load balancer finds no health checks on the others.',
      cure: "Run `pgcm listen ADDRESS` on those. That restarts the host's PgBouncers.",
    },
    'public-endpoint': {
      means: 'PgBouncer listens on a public address.',
      risk: 'Anybody may try to log in.',
      cure: 'Use a firewall, or choose its addresses.',
      see: ['containers.md#choose-the-addresses'],
    },
    'app-host-off': {
      means: 'An application host was shut down cleanly.',
      risk: 'None.',
      cure: 'If it is gone for good, run `pgcm remove NODE`.',
      see: ['containers.md#an-application-host-that-is-off'],
    },
    'endpoint-full': {
      means: 'An endpoint has all the sessions that it may have.',
      risk: 'It refuses further clients, such as migrations and job queues.',
      cure: 'Close sessions that nobody needs, raise `host-sessions`, or pool a database.',
      see: ['troubleshooting.md#too-many-sessions'],
    },
    'pool-full': {
      means: 'Clients keep waiting for a pool, although PostgreSQL has free connections.',
      risk: 'The pool limits their throughput.',
      cure: 'Run the command in the finding, unless the processors or disks of PostgreSQL are the limit.',
      see: ['connect.md#when-clients-wait-for-a-pool'],
    },
    'bouncer-saturated': {
      means: 'A PgBouncer or a relay uses a whole processor. It cannot use a second one.',
      risk: 'All its clients are slower.',
      cure: 'Spread the clients over more hosts.',
      see: ['containers.md#how-many-pgbouncers'],
    },
    'template-differs': {
      means: 'The hosts have different templates for PgBouncer.',
      risk: 'A client gets other limits or rules on another host.',
      cure: 'Set the value with `pgcm config`, or make the templates alike.',
      see: ['connect.md#connections-to-postgresql'],
    },
    'pools-not-applied': {
      means: 'A host does not use the pool settings of `pgcm config`.',
      risk: 'It has other limits, and may admit clients without TLS.',
      cure: 'Follow the advice in the finding.',
      see: ['connect.md#connections-to-postgresql'],
    },
    'rules-outdated': {
      means: "A host cannot copy the primary's access rules and roles, or a PgBouncer does not load them.",
      risk: 'Its endpoints may admit a client that a new rule refuses, and refuse a new role.',
      cure: 'Remove the cause that the finding names. The host tries again every 5 s.',
      see: ['security.md#pg_hbaconf-and-pgbouncer'],
    },
    'connections-used': {
      means: '90% of `max_connections` are in use. It is a problem if the primary refuses clients.',
      risk: 'New connections fail.',
      cure: 'Look in `pg_stat_activity` who has them. Then lower the limits of the hosts, or raise `max_connections`.',
      see: ['troubleshooting.md#no-connection-is-free'],
    },
    'pools-too-large': {
      means: 'The hosts and their pools could need more than `max_connections`.',
      risk: 'Under load, the primary can refuse connections.',
      cure: 'Lower the limits of the hosts, or raise `max_connections`.',
      see: ['connect.md#connections-to-postgresql'],
    },
    'login-closed': {
      means: 'A pool still has connections for a login that was closed, such as that of a dropped role.',
      risk: 'Its clients work only until these connections end, at the latest in a switchover.',
      cure: 'If they are still needed, allow the login again.',
      see: ['connect.md#roles-that-come-and-go'],
    },
    'wait-limit': {
      means: 'A timeout of PgBouncer is shorter than a pause or a hold.',
      risk: 'Waiting clients can get errors.',
      cure: 'Raise the timeout that the finding names.',
      see: ['connect.md#timeouts-that-count-the-wait'],
    },
    'role-refused': {
      means:
        'Clients have used a role at an endpoint that now refuses it. It is a problem if PostgreSQL would admit the role, and for an hour after its last client.',
      risk: 'Its new logins fail with `no authentication method is found`.',
      cure: 'Follow the advice in the finding, which depends on the cause.',
      see: ['troubleshooting.md#a-role-is-refused'],
    },
    'role-not-served': {
      means: 'No host serves a privileged role.',
      risk: 'None, if its clients connect to PostgreSQL directly.',
      cure: 'Otherwise name it in the list of their host.',
      see: ['operations.md#choose-the-roles-that-a-host-serves'],
    },
    'database-full': {
      means: 'A database has all the connections that pgcm allows one service.',
      risk: 'It refuses further clients. The other databases still have room.',
      cure: 'End the leak, raise `max_connections`, or set a `CONNECTION LIMIT` of your own.',
      see: ['troubleshooting.md#a-database-is-full'],
    },
    'reserved-name': {
      means: 'A role or a database has a name that PgBouncer reserves.',
      risk: 'Clients cannot use it through PgBouncer.',
      cure: 'Follow the advice in the finding, which depends on the name.',
      see: ['connect.md#reserved-names'],
    },
    sessions: {
      means: 'Clients have sessions.',
      risk: 'A switchover carries most of them to the new primary, and closes the others.',
      cure: 'Make sure that the clients of closed sessions reconnect.',
      see: ['operations.md#sessions'],
    },
    'not-prepared': {
      means: 'A part of the work before the pause failed.',
      risk: 'That costs only time.',
      cure: 'Nothing.',
      see: ['concepts.md#before-the-pause'],
    },
    'session-aborted': {
      means: 'The transaction of a session did not end in time.',
      risk: 'The move has aborted it.',
      cure: 'Repeat that transaction.',
      see: ['operations.md#sessions'],
    },
    'no-packet-rule': {
      means: '`delay-packets` is on, but the proxy cannot set its rule.',
      risk: 'A statement is more likely to fail right after a pause.',
      cure: 'Install nftables, and give `pgcm-proxy` the capability `CAP_NET_ADMIN`. The proxy checks again every 10 s.',
      see: ['connect.md#right-after-a-pause'],
    },
    'prepared-statements': {
      means: 'This PgBouncer cannot pool prepared statements.',
      risk: 'Drivers that prepare statements can get errors.',
      cure: 'Upgrade PgBouncer, or turn them off in the driver.',
      see: ['connect.md'],
    },
    'needs-session': {
      means:
        "A pooled client has used SET, LISTEN or a session's advisory lock, or has dumped or restored a database. The finding stays for an hour after pgcm last saw that. It is only a note if the lock may have been taken in a session.",
      risk: 'The client loses that state without an error. Without the reset, another client inherits it.',
      cure: 'Give its database sessions with the command in the finding, or connect this client to port 6433.',
      see: ['connect.md'],
    },
    'bouncer-silent': {
      means: 'The admin console of this PgBouncer does not answer.',
      risk: 'Its clients may fail, and cannot be paused.',
      cure: 'Start this PgBouncer. If it runs, the finding has the error.',
      see: ['troubleshooting.md#a-proxy-does-not-follow-the-primary'],
    },
    'clients-held': {
      means: 'The proxy cannot reach the primary, so its clients wait.',
      risk: 'After `hold-timeout`, they get errors. The proxy may be unable to pause them, and with `--force` a switchover does not wait for it.',
      cure: 'If there is a primary, check the network from that host to it.',
      see: ['troubleshooting.md#the-primary-is-lost'],
    },
    'clients-wait': {
      means: 'Clients have waited 10 s for a pool.',
      risk: 'The application hangs, although the primary works.',
      cure: 'The finding names the oldest blocker, and the statement that terminates it. That rolls back its transaction.',
      see: ['troubleshooting.md#clients-wait-for-a-pool', 'connect.md#when-clients-wait-for-a-pool'],
    },
    'unread-proxy': {
      means: 'pgcm cannot parse the entry that this proxy has written to etcd.',
      risk: 'Its clients might not be paused.',
      cure: 'Update the proxy, and restart it.',
    },
    'pause-failed': {
      means: 'The proxy could not pause its clients.',
      risk: 'They get errors if the primary moves.',
      cure: 'Run `journalctl -u pgcm-proxy` on its host.',
      see: ['troubleshooting.md#a-switchover-has-failed'],
    },
    'leftover-request': {
      means: 'A `pgcm failover` command died, and left its request for a pause in etcd.',
      risk: 'Clients wait until the pause expires.',
      cure: 'Run `pgcm cleanup`.',
      see: ['troubleshooting.md#a-failover-command-died'],
    },
    'leftover-pause': {
      means: 'A `pgcm failover` command died, and clients are still paused.',
      risk: 'They wait until the pause expires.',
      cure: 'Run `pgcm cleanup`.',
      see: ['troubleshooting.md#a-failover-command-died'],
    },
    'vanished-proxy': {
      means: 'A proxy was registered in etcd earlier, but is missing now.',
      risk: 'Its PgBouncer does not follow the primary. On a Postgres node, its clients would wait for the whole `pause-expiry`. On other hosts, a switchover goes on.',
      cure: 'Start `pgcm-proxy` there. If its host is gone for good, run `pgcm cleanup --forget-proxy ID`.',
      see: ['troubleshooting.md#a-proxy-does-not-follow-the-primary'],
    },
  },
} satisfies ExplainedGroup;
