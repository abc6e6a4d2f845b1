import type { Milliseconds } from '../../domain/time.js';

// What the daemons do while nothing happens, and how often. To find the code of a round, search for its name.
// The intervals of retries, and of the time during a fault, are beside their code.

type Rounds = Readonly<Record<string, Milliseconds>>;

/** `pgcm supervise` of a native member. With another cluster manager, it also polls that. */
export const superviseRounds = {
  /** A standby connects to the primary's host. */
  primaryHost: 100,
  /** The primary checks its walsenders, in a session of its own. */
  walsenders: 120,
  /** The control loop takes the snapshot of PostgreSQL. It also starts `settings`, `slots` and `spec`. */
  control: 500,
  /** Without a recent snapshot, the monitor reads a standby's lag. Health checks accept a value for two seconds. */
  replay: 900,
  /** Tests the disk of the WAL in a session of its own, and every fifth time all disks. */
  disks: 1_000,
  /** Compares the published route and topology with the cluster. */
  view: 1_000,
  /** The replication manager of a standby reports to the watchdog. */
  standbyRole: 1_000,
  /** Looks for spooled WAL, and for a paused archive_command. */
  spool: 1_000,
  /** Checks that a switchover still wants the readers to leave. */
  readers: 1_000,
  /** With backups: looks for changed access rules. The heartbeat in the repository has its own interval. */
  repository: 1_000,
  /** Puts pgcm's settings back, and checks that this member could take over. */
  settings: 2_000,
  /** Looks for a stuck archiver, and for a full disk. */
  archiver: 2_000,
  /** A standby connects to the primary's PostgreSQL. */
  primaryPort: 2_000,
  /** Starts the checks for notifications and metrics, if somebody wants them. */
  health: 2_000,
  /** With receivers: sends the notifications that are due. */
  notifications: 2_000,
  /** Opens a new connection. That starts a process in PostgreSQL, and shows with log_connections. */
  login: 5_000,
  /** Checks that PgBouncer answers. */
  bouncers: 5_000,
  /** The primary looks for removed hosts among its standbys, and compares the hosts' roles with etcd. */
  removals: 5_000,
  /** With another cluster manager: brings back a primary that a dead switchover has stopped. */
  orphanedPrimary: 5_000,
  /** Keeps the replication slots. A standby starts psql for it, if it has replayed new WAL. */
  slots: 10_000,
  /** Compares PostgreSQL's files with the spec. */
  spec: 10_000,
  /** Asks the other members for their newest record, which keeps the connections open. */
  peers: 10_000,
  /** While metrics are scraped: the checkup of PostgreSQL. */
  checkup: 10_000,
  /** While metrics are scraped: the history of switchovers. */
  history: 15_000,
  /** A standby logs in to the primary, with psql. */
  primaryLogin: 15_000,
  /** Withdraws the requests of dead switchovers. */
  orphanedMoves: 15_000,
  /** The primary looks for a backup, an expiry or a verification that is due. */
  backups: 60_000,
  /** With backups: the primary logs in during `repository`, and looks for new passwords of pgcm's roles. */
  passwords: 60_000,
  /** Calls the heartbeat URL while all is well. */
  heartbeat: 60_000,
  /** Saves a copy of the cluster's keys, for the history, which no member watches. */
  etcdCopy: 300_000,

  /** The slow round (member/parts/duties.ts) starts what is due of the following. */
  slow: 1_000,
  /** Counts what the rehearsals of all hosts have found about this member. */
  standing: 2_000,
  /** Reads the versions of the libraries that sort text. */
  sortOrder: 5_000,
  /** Keeps etcd's leader, and this daemon's connection, away from the primary. */
  etcdLeader: 5_000,
  /** Looks at the mounts and the size of the host. */
  layout: 10_000,
  /** Rehearses a failover, with psql for each other member. */
  rehearsal: 30_000,
  /** The primary looks for collations in its databases, unless an administrator waits for a change. */
  collations: 60_000,
} satisfies Rounds;

/** `pgcm proxy`. It also probes the primary (probe-interval), and rehearses (`proxyPace`). */
export const proxyRounds = {
  /** One snapshot shows waiting clients, readers of standbys, and pools at their limit. Looks for clients that need a session, and for outdated pools. */
  pools: 1_000,
  /** Lists the pools that PgBouncer remembers, including unused ones. A new pool that is in use is listed at once. */
  knownPools: 10_000,
  /** Compares the session and read-only endpoints with the route. */
  endpoints: 1_000,
  /** Only while etcd and the probe of the primary leave a health check in doubt: tries the servers of each endpoint. */
  paths: 2_000,
  /** Compares the pooled PgBouncers with the route. */
  route: 3_000,
  /** Compares the files of other programs with the route. */
  outputs: 3_000,
  /** Copies roles and rules from the primary. A new role may have to wait this long before it can log in. */
  roles: 5_000,
  /** Checks whether a session endpoint without sessions is full. One with sessions is checked in each round of the endpoints. */
  sessions: 5_000,
  /** Checks that the relay answers, and sends it changed certificates and roles. */
  relay: 5_000,
  /** Reads NAME.local.ini of each endpoint. */
  localSettings: 5_000,
  /** Inspects PgBouncer for the proxy's record in etcd. */
  inspection: 10_000,
  /** Asks PgBouncer whether it pools prepared statements. */
  abilities: 10_000,
  /** Keeps the connection to etcd away from the primary. */
  etcdMember: 10_000,
} satisfies Rounds;

/** Both daemons. They also renew their leases, poll etcd (etcd-stream-poll-interval), and notify systemd (WatchdogSec). */
export const commonRounds = {
  /** Asks absent members whether the cluster was recovered. */
  recoveryWatch: 1_000,
  /** Asks etcd for the progress of the watches, to notice a frozen member. */
  etcdWatch: 2_000,
  /** Looks for new certificates. */
  certificates: 10_000,
} satisfies Rounds;
