/**
 * `npm run bench -- switchover|loss|peers|routes|idle|outage|start`. The last line on standard output is the report, a
 * JSON object.
 */
import { faultNames } from './faults.js';
import { benchIdle } from './idle.js';
import { benchLoss } from './loss.js';
import { benchOutage } from './outage.js';
import { etcdRoles } from './records.js';
import { contenders } from './peers/contenders.js';
import { benchPeers } from './peers/peers.js';
import { benchRoutes } from './routes.js';
import { oneOf, readArguments, runProgram, UsageError, wholeNumber } from './program.js';
import { benchStart } from './start.js';
import { benchSwitchover, benchWithPgbench, benchWithProxies } from './switchover.js';
import { minRate, targetRate } from './under-load.js';
import { clusterNames } from '../playground/clusters/kinds.js';
import { agentNames } from '../playground/plan.js';
import { stopwatch, withPlayground } from './with-playground.js';

const help = `Usage: npm run bench -- BENCHMARK [OPTIONS]

Measures a cluster on this machine. Progress goes to stderr. The last line on stdout is the report, a JSON object.

Benchmarks
  switchover  How long must clients wait while \`pgcm failover\` moves the primary?
  loss        How long must clients wait when the primary fails?
  peers       How long must clients wait with pgcm, with Patroni, and with pg_auto_failover? Also prints a table in
              Markdown. docs/peers.md explains how each cluster is set up.
  routes      How fast do many proxies redirect their PgBouncer when the primary changes?
  idle        How much memory and CPU time do \`pgcm supervise\` and \`pgcm proxy\` use when nothing happens?
  outage      How soon does a proxy use a new primary after all etcd members have been killed, or frozen?
  start       How long do \`pgcm --help\` and \`pgcm version\` take on a host with the Debian package?

What \`switchover\` and \`loss\` report
  Each client tries to make ${targetRate} inserts per second through PgBouncer. A client never retries a failed insert.
  Before the primary is moved or lost, each client must reach ${minRate} inserts per second. Otherwise the benchmark warns
  that the machine is too busy for useful results.
  stall_ms      longest time in which no client got an acknowledgement for a write
  max_wait_ms   longest time that one successful statement took
  manager_ms    the cluster manager's share of stall_ms: the time from the request to move the primary (\`switchover\`)
                or from the failure (\`loss\`) until the new primary accepts writes
  overhead_ms   stall_ms minus manager_ms
  errors        failed statements and connections
  lost          writes that were acknowledged, but are missing on the new primary
  doubt         writes that were reported as failed, but exist on the new primary
  errors_per_client_max  only with \`loss\`: errors that the most affected client saw in one run

Default values are in parentheses.

Options of \`switchover\`, \`loss\` and \`peers\`
  --runs N            number of runs (5)
  --clients N         number of clients, spread over all PgBouncers (switchover and peers: 9, loss: 8)
  --breakdown         show the events of each run; with \`switchover\`, the report also contains the duration of each
                      phase; no effect with \`peers\`

Options of \`switchover\`
  --pgbench           add the write load of pgbench. Each run is done twice, with and without a checkpoint before the
                      switchover. The transactions and errors of pgbench are counted separately.
  --pgbench-scale N   size of pgbench's tables, in units of 15 MB (30)
  --pgbench-rate N    transactions per second (200)
  --proxies N         repeat the measurement with N additional proxies, each with a simulated PgBouncer. In the
                      report, growth_ms is how much these proxies add to the median of overhead_ms.

Options of \`loss\`
  --fault FAULT       how the primary fails (power):
          power       the host of the primary loses its power
          postgres    the postmaster of the primary is killed with SIGKILL
          cut         the network cable of the primary's host is unplugged
  --leads-etcd        make the etcd member on the primary's host the leader of etcd before each failure. (In a native
                      cluster, pgcm normally keeps the etcd leader on another host.)

Options of \`peers\`
  --fault power       measure a power loss of the primary's host instead of a planned switchover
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

Options of \`switchover\`, \`loss\` and \`idle\`
  --cluster KIND      the cluster manager: pacemaker, patroni or native (pacemaker)
  --agent NAME        only with Pacemaker: the resource agent that runs PostgreSQL, either pgcm or stock (pgcm);
                      stock means ocf:heartbeat:pgsql
  --name NAME         use the playground NAME, which must be up already, and do not remove it; without this option, the
                      benchmark creates a new playground
  --keep              if the benchmark succeeds, do not remove the new playground

Options of all benchmarks except \`routes\` and \`outage\`
  --release NAME      Debian release of the hosts: bookworm or trixie ($PGCM_RELEASE if set, else this machine's)
`;

/** The default values depend on the benchmark. */
const defaultClients = { switchover: '9', loss: '8', peers: '9', routes: '1', idle: '1' } as const;
const defaultSeconds = { switchover: '1', loss: '1', peers: '1', routes: '20', idle: '60' } as const;
const defaultProxies = { switchover: '0', loss: '0', peers: '0', routes: '1000', idle: '0' } as const;

function isBench(word: string | undefined): word is keyof typeof defaultClients {
  return word !== undefined && Object.hasOwn(defaultClients, word);
}

const status = await runProgram('bench', async (signal) => {
  const { values, positionals } = readArguments({
    args: process.argv.slice(2),
    options: {
      runs: { type: 'string', default: '5' },
      clients: { type: 'string' },
      fault: { type: 'string' },
      'leads-etcd': { type: 'boolean', default: false },
      only: { type: 'string' },
      breakdown: { type: 'boolean', default: false },
      pgbench: { type: 'boolean', default: false },
      'pgbench-scale': { type: 'string', default: '30' },
      'pgbench-rate': { type: 'string', default: '200' },
      proxies: { type: 'string' },
      puts: { type: 'string', default: '50' },
      kill: { type: 'string', default: 'follower' },
      settle: { type: 'string', default: '60' },
      seconds: { type: 'string' },
      cluster: { type: 'string', default: 'pacemaker' },
      agent: { type: 'string', default: 'pgcm' },
      name: { type: 'string' },
      release: { type: 'string' },
      keep: { type: 'boolean', default: false },
      help: { type: 'boolean', short: 'h', default: false },
    },
  });
  const [bench, ...rest] = positionals;
  if (values.help || bench === 'help') {
    process.stdout.write(help);
    return 0;
  }
  if (!isBench(bench) && bench !== 'outage' && bench !== 'start') {
    throw new UsageError(
      `${bench === undefined ? 'the name of the benchmark is missing' : `there is no benchmark '${bench}'`} (see --help)`,
    );
  }
  if (rest.length > 0) throw new UsageError(`unexpected argument '${rest.join(' ')}' (see --help)`);
  const print = stopwatch((line) => console.error(line));
  const runs = wholeNumber('runs', values.runs, 1);
  if (bench === 'outage') {
    return benchOutage({ runs, seconds: wholeNumber('seconds', values.seconds ?? '10', 1) }, print, signal);
  }
  if (bench === 'start') {
    console.log(JSON.stringify(await benchStart({ runs, release: values.release, print, signal })));
    return 0;
  }
  const seconds = wholeNumber('seconds', values.seconds ?? defaultSeconds[bench], 1);
  const proxies = wholeNumber('proxies', values.proxies ?? defaultProxies[bench], 0);
  if (bench === 'routes') {
    const puts = wholeNumber('puts', values.puts, 3);
    const kill = oneOf('kill', values.kill, etcdRoles);
    return benchRoutes({ proxies: Math.max(1, proxies), puts, kill, idleSeconds: seconds, print, signal });
  }
  const switchover = {
    runs,
    clients: wholeNumber('clients', values.clients ?? defaultClients[bench], 1),
    breakdown: values.breakdown,
    print,
    signal,
  };
  if (bench === 'peers') {
    const names = contenders.map((contender) => contender.name);
    const only = values.only?.split(',').map((name) => oneOf('only', name, names)) ?? [];
    if (values.fault !== undefined) oneOf('fault', values.fault, ['power']);
    const event = values.fault === undefined ? 'switchover' : 'loss';
    const { name = 'bench', release } = values;
    const peers = await benchPeers({ ...switchover, event, only, name, release });
    console.log(JSON.stringify(peers));
    return 0;
  }
  const loss = {
    ...switchover,
    fault: oneOf('fault', values.fault ?? 'power', faultNames),
    leadsEtcd: values['leads-etcd'],
  };
  const pgbench = {
    scale: wholeNumber('pgbench-scale', values['pgbench-scale'], 1),
    rate: wholeNumber('pgbench-rate', values['pgbench-rate'], 1),
  };
  const idle = {
    settleSeconds: wholeNumber('settle', values.settle, 0),
    seconds,
    print,
    signal,
  };
  if (values.pgbench && proxies > 0)
    throw new UsageError('--pgbench and --proxies cannot be combined (see --help)');
  const choice = {
    name: values.name ?? 'bench',
    up: {
      cluster: oneOf('cluster', values.cluster, clusterNames),
      agent: oneOf('agent', values.agent, agentNames),
      release: values.release,
    },
    running: values.name !== undefined,
    keep: values.keep,
    log: print,
    signal,
  };
  const report = await withPlayground<object>(choice, (playground) => {
    if (bench === 'idle') return benchIdle(playground, idle);
    if (bench === 'loss') return benchLoss(playground, loss);
    if (values.pgbench) return benchWithPgbench(playground, switchover, pgbench);
    if (proxies > 0) return benchWithProxies(playground, switchover, proxies);
    return benchSwitchover(playground, switchover);
  });
  console.log(JSON.stringify(report));
  return 0;
});
// Do not call process.exit() here. It could end the program before the whole report is written to a pipe.
process.exitCode = status;
