import type { Playground } from '../../playground/client.js';
import { asPostgres, type Missing } from '../../playground/cluster.js';
import { sql, waitUntilNothingMissing } from '../cluster/cluster.js';
import { giveUpOnSilence, multiHost, ofKind, type Contender } from './contender.js';
import { missingReplication } from '../cluster/replication.js';
import { CLIENT_RULE, requireSecured, secure } from './secure.js';

/** Timeouts of pg_auto_failover's monitor, in milliseconds. They are about a quarter of the default values. */
const shorterTimes = {
  health_check_period: 1_000,
  health_check_timeout: 1_000,
  health_check_retry_delay: 500,
  node_considered_unhealthy_timeout: 5_000,
  primary_demote_timeout: 8_000,
} as const;
/**
 * A primary that is cut off from the network stops itself after this many seconds. This time must be shorter than
 * primary_demote_timeout (above), which is how long the monitor waits before it promotes another node. Otherwise two
 * primaries could run at once.
 */
const shorterPartitionTimeout = 5;

/** The host that runs pg_auto_failover's monitor. */
const monitor = 'app01';
const beginsWithinMs = 120_000;
const settlesWithinMs = 120_000;
/** The timeout for a pg_autoctl command. It is longer than pg_autoctl's own timeout of 60 s. */
const commandMs = 70_000;

/** pg_auto_failover with three nodes and default settings. The monitor runs on the application host. */
export const pgAutoFailover: Contender = {
  name: 'pg_auto_failover',
  up: {
    until: 'hosts',
    instead: { start: 'bench/peers/nodes/pg-auto-failover-start', packages: 'bench/peers/peers.txt' },
  },
  packages: ['pg-auto-failover-cli', 'postgresql-VERSION-auto-failover'],
  methods: [
    {
      key: 'pg_auto_failover',
      title: 'pg_auto_failover, clients choose the host',
      prepare: giveUpOnSilence,
      choosesHost: true,
      targets: (hosts, clients) => multiHost(ofKind(hosts, 'postgres'), clients),
    },
    {
      key: 'pg_auto_failover_tuned',
      title: 'pg_auto_failover, shorter timeouts, clients choose the host',
      prepare: shortenTimes,
      choosesHost: true,
      targets: (hosts, clients) => multiHost(ofKind(hosts, 'postgres'), clients),
    },
  ],
  begin: async (playground, signal) => {
    await waitUntilNothingMissing(() => missing(playground), beginsWithinMs, signal);
    await secure(playground, `sed -i '1i ${CLIENT_RULE}' ${playground.postgres.data}/pg_hba.conf`);
    await waitUntilNothingMissing(() => missing(playground), beginsWithinMs, signal);
    await requireSecured(playground);
  },
  move: async (playground) => {
    await autoctl(playground, monitor, 'perform', 'switchover');
  },
  settle: (playground, signal) => waitUntilNothingMissing(() => missing(playground), settlesWithinMs, signal),
  restore: async (playground, lost, _primary, signal) => {
    await playground.start(lost.name);
    await waitUntilNothingMissing(() => missing(playground), settlesWithinMs, signal);
  },
};

async function shortenTimes(playground: Playground): Promise<void> {
  const settings = Object.entries(shorterTimes).map(
    ([name, value]) => `alter system set pgautofailover.${name} = ${value}`,
  );
  for (const statement of [...settings, 'select pg_reload_conf()']) {
    await sql(playground, monitor, statement, 'pg_auto_failover');
  }
  const partition = ['timeout.network_partition_timeout', String(shorterPartitionTimeout)];
  for (const { name } of await playground.hosts('postgres')) {
    await autoctl(playground, name, 'config', 'set', ...partition);
    await autoctl(playground, name, 'reload');
  }
}

/** @returns stdout. @throws if pg_autoctl fails */
async function autoctl(playground: Playground, host: string, ...args: string[]): Promise<string> {
  const argv = asPostgres('env', `PGDATA=${playground.postgres.data}`, 'pg_autoctl', ...args);
  const { status, stdout, stderr } = await playground.exec(host, argv, { timeoutMs: commandMs });
  if (status !== 0)
    throw new Error(`${host}: pg_autoctl ${args.join(' ')} exited with status ${status}: ${stderr}`);
  return stdout;
}

interface NodeState {
  readonly nodename: string;
  readonly health: number;
  readonly current_group_state: string;
  readonly assigned_group_state: string;
}

/** Checks the monitor and PostgreSQL. Returns what we are still waiting for, or undefined if the cluster is ready. */
async function missing(playground: Playground): Promise<Missing> {
  const states = JSON.parse(
    await autoctl(playground, monitor, 'show', 'state', '--json'),
  ) as readonly NodeState[];
  const nodes = await playground.hosts('postgres');
  if (states.length < nodes.length)
    return `all nodes to register (${states.length} of ${nodes.length} are registered)`;
  const unsettled = states.find(
    ({ health, current_group_state, assigned_group_state }) =>
      health !== 1 ||
      current_group_state !== assigned_group_state ||
      !['primary', 'secondary'].includes(current_group_state),
  );
  if (unsettled !== undefined) {
    const { nodename, current_group_state, assigned_group_state } = unsettled;
    return `${nodename} to become ${assigned_group_state} (it is ${current_group_state})`;
  }
  return missingReplication(playground);
}
