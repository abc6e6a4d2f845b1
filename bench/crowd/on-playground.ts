/** The awkward crowd in a benchmark. It uses the PgBouncer of the application host. */
import type { Playground } from '../../playground/client.js';
import { configure, sql, waitUntilHealthy } from '../cluster/cluster.js';
import { patient } from '../cluster/patience.js';
import { primaryOf } from '../cluster/replication.js';
import { InstalledCluster } from '../installed/cluster.js';
import { clientHost } from '../installed/equip.js';
import { InsideProgram } from '../load/inside-program.js';
import type { LoadRecord } from '../load/records.js';
import type { CrowdConfig } from './crowd.js';
import { NEED_NEW_PGBOUNCER } from './kinds.js';
import { CREATE_CROWD, DROP_CROWD, poolsCommand } from './site.js';

/** While `work` runs, the cluster has the crowd's roles and pools, and pools transactions. */
export async function withCrowdSite(
  playground: Playground,
  signal: AbortSignal,
  work: () => Promise<void>,
): Promise<void> {
  const change = async (statements: string, command: string, mode: string): Promise<void> => {
    await sql(playground, (await primaryOf(playground)).name, statements, 'app');
    // The PgBouncer in front of Patroni always has the pools.
    if (!(playground instanceof InstalledCluster)) return;
    await configure(playground, { 'pool-mode': mode });
    const { status, stderr } = await playground.exec(clientHost, ['sh', '-c', command], {
      timeoutMs: 120_000,
    });
    if (status !== 0)
      throw new Error(`${clientHost}: cannot change the pools of the crowd: ${stderr.trim()}`);
    await waitUntilHealthy(playground, signal);
  };
  await change(CREATE_CROWD, poolsCommand('add'), 'transaction');
  try {
    await work();
  } finally {
    await change(DROP_CROWD, poolsCommand('remove'), 'session');
  }
}

export async function startCrowd(playground: Playground, seed: number): Promise<InsideProgram<LoadRecord>> {
  const [app] = await playground.hosts('app');
  if (app === undefined) throw new Error('the crowd needs an application host');
  return InsideProgram.start<LoadRecord>(playground, 'crowd-main', {
    ...{ host: app.address, port: 6432, seed, patienceMs: patient(playground, 30_000) },
    // On Debian 12, Patroni has PgBouncer 1.18. All clusters must get the same clients.
    without: NEED_NEW_PGBOUNCER,
  } satisfies CrowdConfig);
}
