/** `npm run demo`: shows a planned switchover and the loss of a primary. Needs no root. */
import { machineClock } from '../bench/common/clock.js';
import { readArguments, runProgram, UsageError } from '../bench/cli/program.js';
import { stopwatch } from '../bench/cluster/with-playground.js';
import { Clients, count, rate, type Experience } from './clients.js';
import { Cluster } from './cluster.js';
import { findPrograms } from './programs.js';
import { SessionClient, SET, TIMEOUT } from './session.js';

const help = `Usage: npm run demo -- [OPTIONS]

Starts a PostgreSQL cluster with three servers on this machine. Clients write through PgBouncer. First, \`pgcm failover\`
moves the primary, and a session keeps its SET. Then the demo kills the primary with kill -9. After each event, the demo
shows what the clients noticed. At the end, the demo removes the cluster.

The demo needs Linux, but no root. If PostgreSQL, etcd or PgBouncer is missing, the demo downloads it with apt-get to
~/.cache/pgcm-demo, and installs nothing. Where it cannot, it uses postgres, etcd and pgbouncer from PATH.

Options
  --keep         keep the cluster, and show the address of its web page and commands that you can try
  --pacemaker    show a switchover in a Pacemaker cluster instead; needs root.
                 To list the options of that demo, run: npm run demo -- --pacemaker --help
  --help         show this text

Exit status
  0  no acknowledged row was lost, the switchover caused no error, and the session kept its setting
  1  something went wrong
  2  the command line is wrong
`;

/** Prints a line with the elapsed seconds in front. */
type Tell = (line: string) => void;

process.exitCode = await runProgram('demo', async (signal) => {
  const { values, positionals } = readArguments({
    args: process.argv.slice(2),
    options: {
      keep: { type: 'boolean', default: false },
      help: { type: 'boolean', short: 'h', default: false },
    },
  });
  if (positionals.length > 0)
    throw new UsageError(`unexpected argument '${positionals.join(' ')}' (see --help)`);
  if (values.help) {
    process.stdout.write(help);
    return 0;
  }
  // Remove variables such as PGSSLMODE, because they would affect the clients of the demo.
  process.env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith('PG')));
  const tell = stopwatch((line) => console.log(line));
  const programs = await findPrograms(tell, signal);
  const cluster = await Cluster.prepare(programs, signal);
  try {
    tell('starting three PostgreSQL servers (pg01, pg02, pg03), PgBouncer and etcd on this machine');
    tell('  etcd has only one member here. A real cluster needs three');
    await cluster.start({ hasSessions: true });
    tell('pg01 is the primary');
    const isGood = await demonstrate(cluster, tell);
    if (values.keep) {
      await cluster.until('pgcm status finds no problem', () => cluster.pgcm('status').then(() => true));
      await explain(cluster);
      await cluster.keep();
    } else {
      tell('removing the cluster');
    }
    if (!isGood)
      console.error('demo: the switchover caused errors or lost a setting, or acknowledged rows were lost');
    return isGood ? 0 : 1;
  } finally {
    await cluster.stop();
  }
});

/** @returns false if a row was lost, or if the switchover caused an error or lost a setting */
async function demonstrate(cluster: Cluster, tell: Tell): Promise<boolean> {
  const clients = new Clients(cluster);
  try {
    await clients.start();
    tell(`${count} clients write through PgBouncer. Each of them writes ${rate} rows per second`);
    await cluster.isComplete();
    tell('pg02 and pg03 copied the data from pg01 while the clients kept writing');
    const [planned, keepsSetting] = await besideSession(cluster, tell, () => move(cluster, clients, tell));
    await cluster.isComplete();
    const unplanned = await kill(cluster, clients, tell);
    return keepsSetting && planned.errors === 0 && planned.lost + unplanned.lost === 0;
  } finally {
    clients.stop();
  }
}

/** @returns the result of `work`, and whether the session has its setting on another server afterwards */
async function besideSession<T>(
  cluster: Cluster,
  tell: Tell,
  work: () => Promise<T>,
): Promise<readonly [T, boolean]> {
  await using session = await SessionClient.open(cluster);
  const before = await session.look();
  tell(`one more client has a session on ${cluster.hostAt(before.address)}, and runs: ${SET}`);
  const result = await work();
  const { address, timeout } = await session.look();
  tell(
    `that session is now on ${cluster.hostAt(address)}, without a reconnect. SHOW statement_timeout: ${timeout}`,
  );
  return [result, timeout === TIMEOUT && address !== before.address];
}

async function move(cluster: Cluster, clients: Clients, tell: Tell): Promise<Experience> {
  tell('planned switchover: pgcm failover');
  const event = { at: machineClock(), text: 'pgcm failover' };
  const report = await cluster.pgcm('failover');
  for (const [line] of report.matchAll(/the primary is .*|clients were paused for [\d.]+\w+/g))
    tell(`  ${line}`);
  return show(await clients.since(event), tell);
}

async function kill(cluster: Cluster, clients: Clients, tell: Tell): Promise<Experience> {
  const primary = await cluster.primary();
  const pid = cluster.postmaster(primary);
  tell(`the primary dies: kill -9 ${pid} (PostgreSQL on ${primary})`);
  const event = { at: machineClock(), text: 'kill -9' };
  process.kill(pid, 'SIGKILL');
  await cluster.until('a standby replaces the primary', async () => (await cluster.primary()) !== primary);
  tell(`  ${await cluster.primary()} has replaced the primary`);
  const experience = show(await clients.since(event), tell);
  await cluster.isComplete();
  tell(`${primary} is back, as a standby`);
  return experience;
}

function show(experience: Experience, tell: Tell): Experience {
  const { errors, errorsPerClient, lost, longestWait, chart } = experience;
  tell(`  errors: ${errors}, lost rows: ${lost}, longest wait of a client: ${Math.round(longestWait)} ms`);
  if (errors > 0) tell(`  errors per client: at most ${errorsPerClient} (the write that was in flight)`);
  console.log(['', ...chart, ''].join('\n'));
  return experience;
}

async function explain(cluster: Cluster): Promise<void> {
  const { folder } = cluster;
  const primary = await cluster.primary();
  console.log(`The cluster keeps running. Watch it in a browser on this machine:

    ${cluster.pageOf('pg01')}

Try these commands:

    ${folder}/pgcm status           # the members, and what is wrong
    ${folder}/pgcm failover         # moves the primary
    ${folder}/psql                  # connects through PgBouncer
    kill -9 $(head -1 ${folder}/${primary}/data/postmaster.pid)    # kills the primary

To end the demo and remove its files:

    ${folder}/stop
`);
}
