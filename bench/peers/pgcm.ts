import type { Playground } from '../../playground/client.js';
import { clusterKinds } from '../../playground/clusters/kinds.js';
import { commandHost, repairCluster, rolesOf, waitUntilHealthy } from '../cluster/cluster.js';
import { runFailover } from '../cluster/failover-command.js';
import { restore } from '../loss/faults.js';
import { spreadClients } from '../load/under-load.js';
import { Refused, type Contender } from './contender.js';

/**
 * How long to wait until the cluster is healthy again. `pgcm failover` exits once the old primary is streaming as a
 * standby, but Pacemaker notices this only some seconds later.
 */
const rejoinMs = 20_000;
/** The exit status of `pgcm failover` when a check refuses the switchover. */
const refused = 3;

/** Describes one setup of pgcm for `bench peers`: native, with Patroni, or with Pacemaker. */
export function pgcm(
  manager: Pick<Contender, 'name' | 'up' | 'packages'> & { readonly key: string; readonly title: string },
): Contender {
  const { key, title, name, up, packages } = manager;
  const bouncers = clusterKinds[up.cluster ?? 'pacemaker'].daemons.proxy;
  return {
    ...{ name, up, packages: ['pgbouncer', 'etcd-server', ...packages] },
    methods: [
      {
        ...{ key, title },
        targets: (hosts, clients) =>
          spreadClients(
            hosts.filter(({ kind }) => bouncers.includes(kind)),
            clients,
          ),
      },
    ],
    begin: repairCluster,
    move,
    restart,
    settle: async (playground, signal) => {
      await waitUntilHealthy(playground, signal, rejoinMs).catch(async () => {
        signal.throwIfAborted();
        await repairCluster(playground, signal);
      });
    },
    restore: (playground, lost, primary, signal) => restore(playground, 'power', lost, primary, signal),
  };
}

async function move(playground: Playground, _primary: unknown, signal: AbortSignal): Promise<void> {
  const host = await commandHost(playground, await rolesOf(playground));
  const { status, lines } = await runFailover(playground, host, { format: 'json', signal });
  if (status === 0) return;
  const end = lines.slice(-8).map(({ text }) => `    ${text}`);
  const message = [`pgcm failover on ${host} ended with status ${status}:`, ...end].join('\n');
  throw status === refused ? new Refused(message) : new Error(message);
}

async function restart(playground: Playground): Promise<void> {
  const host = await commandHost(playground, await rolesOf(playground));
  const argv = ['pgcm', 'restart', '--config-file', '/etc/pgcm/config.toml'];
  const { status, stdout, stderr } = await playground.exec(host, argv, { timeoutMs: 300_000 });
  if (status !== 0)
    throw new Error(`pgcm restart on ${host} ended with status ${status}: ${stdout}${stderr}`);
}
