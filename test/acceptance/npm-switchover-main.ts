/** Runs the demo's cluster with the pgcm at the given path, and moves the primary while clients write. Prints JSON. */
import { machineClock } from '../../bench/common/clock.js';
import { Clients } from '../../demo/clients.js';
import { Cluster } from '../../demo/cluster.js';
import { findPrograms } from '../../demo/programs.js';
import { becomeServerUser } from '../contract/server-process.js';

becomeServerUser();
const [pgcm = ''] = process.argv.slice(2);
const { signal } = new AbortController();
const cluster = await Cluster.prepare({ ...(await findPrograms(console.error, signal)), pgcm }, signal);
const clients = new Clients(cluster);
try {
  await cluster.start();
  await clients.start();
  await cluster.isComplete();
  await cluster.until('pgcm status finds no problem', () => cluster.pgcm('status').then(() => true));
  const [before, at] = [await cluster.primary(), machineClock()];
  await cluster.pgcm('failover');
  const { errors, lost } = await clients.since({ at, text: 'pgcm failover' });
  console.log(JSON.stringify({ hasMoved: (await cluster.primary()) !== before, errors, lost }));
} finally {
  clients.stop();
  await cluster.stop();
}
