import { formatDuration } from '../../src/domain/spans.js';
import { usualSilence } from '../cluster/silence.js';
import { contenders } from '../peers/contenders.js';
import { ordinaryWriteMs } from '../common/waits.js';
import { jitterWindow, weatherContenderNames, weatherFaults } from '../weather/weather-plan.js';

export const help = `Usage: npm run bench -- BENCHMARK [OPTIONS]

Measures a cluster on this machine. Progress goes to stderr. The last line on stdout is the report, a JSON object.

Benchmarks
  overview    The main table of docs/reference/benchmarks.md: switchovers and power losses with pgcm, PostgreSQL alone
              and Patroni, on the same disks and with the same writes. pgcm's switchovers take turns: as installed, and
              as with --equal-priority. If a row fails, the others are still measured, and the exit status is 1.
  weather     What do clients notice of a frozen primary, a power loss and a jittery standby, with pgcm, plain PostgreSQL
              under ANY 1, and Patroni? Also prints a table in Markdown, and says whether pgcm has met its targets.
              If a row fails, the others are still measured, and the exit status is 1. A missed target does not change it.
  switchover  How long must clients wait while \`pgcm failover\` moves the primary?
  loss        How long must clients wait when the primary or its synchronous standby fails?
  peers       How long must clients wait with pgcm, with Patroni, and with pg_auto_failover? Also prints a table in
              Markdown. docs/reference/benchmarks.md explains how each cluster is set up.
  restart     How long must clients wait during \`pgcm restart\`, compared with a switchover, and with
              \`patronictl restart\`? It has the options of \`peers\`.
  backup      How long do a backup and a restore take, compared with pgBackRest alone? It measures a database of
              --pgbench-scale and one of a tenth of that, --runs times each.
  archive     Does the WAL archive keep up with pgbench at full speed, and does a backup succeed meanwhile? It runs for
              --seconds (300), with --clients (8), on a database of --pgbench-scale.
  upgrade     How long must clients wait during \`pgcm upgrade\`, compared with pg_upgrade alone? Always on Debian 13.
              --only selects among small (10 tables, 100 MB), large (1 GB), many (1,000 tables) and most (5,000).
              --name uses a playground from: PGCM_POSTGRESQL=15 npm run playground -- up --installed --release trixie
  takeover    How long does a follower need to become a cluster, with 100 MB and 1 GB, and how much does it lose?
  import      How long must clients wait in \`pgcm import\`, and how long does its copy take, compared with
              pg_dump | psql? It makes --runs moves, to the cluster and back in turn. --only chooses the source:
              many (1,000 tables and 100 MB), or busy (2 GB under pgbench, for which it also measures the lag).
  size        How long do jobs take with --gigabytes (2) in --relations (15000), on a real disk, while pgbench writes
              at full speed? It reports their phases, and checks the time left that pgcm prints. --only chooses from
              backup, verify, switchover, rejoin, restart, rebuild, basebackup, restore and patroni. --runs (1) repeats
              the switchover and both rejoins, which are compared from the start of the cluster manager's service.
              --dirty is the megabytes that change after the last checkpoint (a quarter of the data).
              --against COMMIT repeats pgcm's steps with that commit.
              It fails if a write is lost. The hosts share a disk of 40 GB, which must hold five copies and their WAL.
  routes      How fast do many proxies redirect their PgBouncer when the primary changes?
  idle        How much memory and CPU time do \`pgcm supervise\` and \`pgcm proxy\` use when nothing happens?
  outage      How soon does a proxy use a new primary after all etcd members have been killed, or frozen?
  commands    How long do the everyday commands take, compared with another commit and with patronictl? Also counts the
              logins at an idle primary, and prints a table in Markdown. If a part fails, the exit status is 1.
  start       How long do \`pgcm --help\` and \`pgcm version\` take on a host with the Debian package?
  pooler      How much throughput does pgbench lose with sessions, and with transaction pooling? What are the relay's limits?

What \`switchover\` and \`loss\` report
  Each client tries to make --rate inserts per second through PgBouncer. A client never retries a failed insert.
  Before the primary is moved or lost, each client must reach 90 % of that rate. Otherwise the benchmark warns
  that the machine is too busy for useful results.
  stall_ms      longest time in which no client got an acknowledgement for a write
  max_wait_ms   longest time that one successful statement took
  manager_ms    the cluster manager's share of stall_ms: the time from the request to move the primary (\`switchover\`)
                or from the failure (\`loss\`) until the new primary accepts writes
  overhead_ms   stall_ms minus manager_ms
  errors        failed statements and connections
  lost          writes that were acknowledged, but are missing on the new primary
  doubt         writes that were reported as failed, but exist on the new primary
  client_wait_ms         longest time that one client waited for an acknowledgement, including its failed attempts
  total_wait_ms          sum of all such waits above ${ordinaryWriteMs} ms, for the client that waited most. The clients write at least
                         until the cluster has a synchronous standby again.
  second_stall_ms        like stall_ms, but after all clients were back
  last_client_ms         how long after the first client the last one was back
  errors_per_client_max  only with \`loss\`: errors that the most affected client saw in one run
  command_ms             only with \`switchover\`: how long the whole \`pgcm failover\` took
  postgres_handover_ms   only with \`switchover\` in a native cluster: how long PostgreSQL needs for a clean handover
                         without pgcm, with the same disks, writes, TLS and archive_mode

Default values are in parentheses.

Options of \`switchover\`, \`loss\`, \`peers\` and \`overview\`
  --runs N            number of runs (5)
  --clients N         number of clients, spread over all PgBouncers (9; loss: 8)
  --tables N          number of tables that they write to, each with an index (50)
  --rate N            inserts per second of each client (20)
  --disks KIND        cloud: about 1 ms for a sync, and 125 MB/s; needs FUSE and loop devices. Or memory. (cloud; but
                      memory with --busy, --delay, --proxies, a running playground, or a --cluster that is not native)
  --breakdown         show the events of each run; with \`switchover\`, the report also contains the duration of each
                      phase; no effect with \`peers\` and \`overview\`

Options of \`overview\`
  --against COMMIT    also measure this commit, between the two halves of this checkout's runs
  --crowd-runs N      number of switchovers with pgcm as installed, and with Patroni, in which awkward clients work too.
                      They cancel statements and reach connection limits, for example (as --runs)
  --losses N          number of power losses in each of pgcm's rows: with the silence-timeout of a virtual machine, and
                      with that of bare metal (as --runs)
  --other-losses N    number of power losses with Patroni (3)
  --flush TIME        as with \`peers\`

Options of \`weather\`, beside --clients, --tables and --rate
  --runs N            number of runs for each contender and fault (3)
  --patroni-runs N    the same for Patroni's power loss and jittery standby, which take long (1)
  --only NAME,...     measure only these contenders: ${weatherContenderNames.join(', ')}
  --fault FAULT,...   measure only these faults:
${Object.entries(weatherFaults)
  .map(([name, { title }]) => `          ${name.padEnd(12)}${title}`)
  .join('\n')}
  --silence-timeout DURATION  for pgcm (what \`pgcm init\` chooses on this machine if it is virtual, otherwise ${formatDuration(usualSilence.virtual)})
  Beside the figures above, the report contains:
  failovers           promotions in all runs
  commit_p50_us       the median time of a commit in microseconds, from ${jitterWindow.from / 1_000} to ${jitterWindow.to / 1_000} s after a standby became jittery
  commit_p99_us       the same for the 99th percentile
  targets             met, missed, or unknown if runs are missing

Options of \`switchover\`
  --before SECONDS    how long the clients write before each switchover (3; with --pgbench: 10, --busy: 6, --against: 1)
  --after SECONDS     how long they write after it (3; with --pgbench: 10, --busy: 5, --against: 1)
  --sessions N        number of all connections. Those beyond --clients prepare a statement, rest, and run it again at the end.
  --pooled            set pool-mode=transaction first; also for \`loss\`. Only in a native cluster, and not with --recycled,
                      --cold, --warm, --delay, --pgbench or --proxies.
  --equal-priority    take the raised priority from pgcm's daemons and etcd. On one machine, it starves the other hosts.
                      Only in a native cluster, and not with --busy, --recycled, --cold, --warm, --delay, --pgbench or --proxies.
  --busy              run pgbench at full speed, with eager autovacuum. Only in a native cluster. The report contains:
          repairs             how often a member needed pg_rewind or a base backup
          unprotected_ms      time after the promotion in which no standby may be promoted
          throughput_percent  pgbench's throughput in each second after the pause, compared with tps_before
  --recycled N        each run is done twice: as usual, and with N recycled WAL files on the target
  --cold              measure pgbench's reads in the ten seconds after a switchover to a target with empty caches, on
                      a real disk. Each run is done twice: as usual, and with --no-checkpoint, which loads no pages.
  --warm              fill 3 GB of shared_buffers, on a real disk. Each run is done twice: with new pooled connections,
                      and with 16 that have read all of these buffers. Needs 16 GB of memory.
  --report            begin a long read-only transaction through PgBouncer just before each switchover
  --report-seconds N  how long this transaction takes (10)
  --delay TIME        delay each packet between the hosts of the cluster, for example by 2ms. A round trip takes
                      twice as long. Not with --busy, --pgbench or --proxies.
  --pgbench           add the write load of pgbench. Each run is done twice, with and without a checkpoint before the
                      switchover. The transactions and errors of pgbench are counted separately.
  --pgbench-scale N   size of pgbench's tables, in units of 15 MB (30); also for --busy and --cold
  --pgbench-rate N    transactions per second (200)
  --proxies N         repeat the measurement with N additional proxies, each with a simulated PgBouncer. In the
                      report, growth_ms is how much these proxies add to the median of overhead_ms.

Options of \`loss\`
  --fault FAULT       what fails (power):
          power       the host of the primary loses its power
          postgres    the postmaster of the primary is killed with SIGKILL
          cut         the network cable of the primary's host is unplugged
          standby     the host of the synchronous standby loses its power
  --silence-timeout DURATION  set this in a native cluster. The report names the value in force as silence_timeout_ms.
  --leads-etcd        make the etcd member on the failing host the leader of etcd before each failure. (In a native
                      cluster, pgcm normally keeps the etcd leader away from the primary's host.)

Options of \`peers\`
  --fault power       measure a power loss of the primary's host instead of a planned switchover
  --flush TIME        each flush takes this long in every cluster, but not in the repairs between the runs
  --only NAME,...     measure only the clusters with these names: ${contenders.map(({ name }) => name).join(', ')}

Options of \`routes\`
  --proxies N         number of proxies (1000); the benchmark also measures 10 and 100 proxies
  --puts N            how many times the primary changes (50)
  --kill ROLE         which etcd member the benchmark kills and later restarts: follower or leader (default: follower).
                      Killing the leader interrupts the watches on all etcd members.
  --seconds SECONDS   how long to measure resource usage while the primary does not change (20)
  The report contains:
  applied_ms          time from a change of the primary until PgBouncer used the new primary
  acked_ms            time from a change of the primary until the proxy confirmed in etcd that it had applied the change
  missed              the larger of two counts: how often a proxy did not apply a change within 10 s, and how often a
                      proxy did not confirm a change within 10 s
  reordered           how often a proxy applied or confirmed an older change after a newer change
  idle                resource usage while the primary does not change

Options of \`idle\`
  --settle SECONDS    how long to wait before the measurement (60)
  --seconds SECONDS   how long to measure (60)

Options of \`outage\` and \`start\`
  --runs N            number of runs (5)
  --seconds SECONDS   only with \`outage\`: how long etcd is down (10)

Options of \`commands\`
  --runs N            number of runs of \`failover\` and \`restart\`; the other commands run twice as often (2)
  --only NAME,...     measure only these contenders: pgcm, against, patroni
  --against COMMIT    the other commit (the last release)
  --size SIZE         measure only this cluster: small, or large with 100 databases and 1,000 roles
  --seconds SECONDS   how long to count the logins (30)

Options of \`pooler\`
  --runs N            number of runs for each workload and each way to connect (3)
  --seconds SECONDS   length of one run, after a first second that does not count (3)
  --clients N         number of pgbench's connections (8)
  --sessions N        number of sessions with which the relay's memory is measured (1000)
  --only PART,...     measure only these: throughput, saturation, memory
  --against COMMIT    afterwards, measure the throughput of this commit, which must be 0.7.0 or later
  The report contains:
  tps                 transactions per second
  percent_of_direct   tps, compared with the neighbouring run without PgBouncer
  pgbouncer_cpu_us    PgBouncer's CPU time for one transaction, in microseconds
  relay_cpu_us        the same for the relay
  primary_cpu_us      the same for all services on the primary's host
  saturates_at_tps    the statements a second that would keep one relay busy all the time
  idle_mb, peak_mb    the relay's resident memory with the resting sessions, and its peak, which includes a switchover
  tps_to_pooled       with --against: tps, as a multiple of the other commit's transaction pooling
  primary_cpu_to_session  with --against: primary_cpu_us, as a multiple of the other commit's session endpoint

Options of \`switchover\`, \`loss\` and \`idle\`
  --cluster KIND      the cluster manager: native, pacemaker or patroni (native). A native cluster is installed as the
                      README says, with TLS, SCRAM, three endpoints and archive_mode. The others have no TLS, and
                      neither has a native cluster with --delay or --proxies.
  --flush TIME        each flush of each host's disks takes this long, for example 5ms, and a power loss discards
                      unsynced data. Needs FUSE and loop devices. Only in a native cluster, and not with --delay,
                      --proxies, --cold or --warm. With --name, hosts without losing disks get them, and reboot.
                      Between the runs of \`loss\`, the lost host returns on fast disks.
  --agent NAME        only with Pacemaker: the resource agent that runs PostgreSQL, either pgcm or stock (pgcm);
                      stock means ocf:heartbeat:pgsql
  --name NAME         use the playground NAME, which must be up already, and do not remove it; without this option, the
                      benchmark creates a new playground
  --keep              if the benchmark succeeds, do not remove the new playground
  --against COMMIT    also measure this commit of the git history. The two builds take turns, and each makes --runs
                      runs (idle: 2). Not with --name, --keep, --pgbench or --proxies.
  --backups           like --against, but compares a native cluster with backups and one without
  --block N           with --against or --backups: how many runs a side makes in one turn, on a new playground (5; idle: 1)

Options of all benchmarks except \`routes\` and \`outage\`
  --release NAME      Debian release of the hosts: bookworm or trixie ($PGCM_RELEASE if set, else this machine's)
`;
