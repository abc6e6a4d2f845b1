// `pgcm proxy` with fake adapters.
import { etcdOptions, runDaemon } from '../../src/daemons/parts.js';
import { wireProxy } from '../../src/daemons/proxy/wiring.js';
import type { Address } from '../../src/domain/address.js';
import type { Config } from '../../src/config/options.js';
import { SLOWEST_ANSWER } from '../../src/proxy/holding/patient-probe.js';
import { Vitals } from '../../src/util/tasks/vitals.js';
import { PROXY_PORT } from './fakes/api.js';
import { connectEtcd } from './fakes/etcd-client.js';
import { bouncerConsole, type Pooler } from './fakes/pgbouncer.js';
import { routeProbe } from './fakes/postgres-sessions.js';
import { watchdog } from './left-out.js';
import { logOf } from './world/unit.js';
import type { Process } from './world/world.js';

export async function runProxy(
  config: Config,
  pooler: Pooler,
  process: Process,
  signal: AbortSignal,
): Promise<number> {
  const { world, host } = process;
  const [log, vitals] = [logOf(process), new Vitals()];
  const etcd = connectEtcd(world, etcdOptions(config, undefined), log);
  const onHangUp = (address: Address): void => daemon.hold.onHangUp(address);
  const { daemon, choosing } = wireProxy(config, {
    ...{ etcd, vitals, log, version: 'simulated' },
    bouncers: [bouncerConsole(world, host, config['pgbouncer-timeout'].span)],
    config: pooler.config,
    outputs: [],
    routeProbe: (timeout) => routeProbe(world, timeout),
    primaryProbe: routeProbe(world, SLOWEST_ANSWER, onHangUp),
    cut: (address) => {
      pooler.cut(address);
      return Promise.resolve();
    },
  });
  process.listen(PROXY_PORT, daemon.control);
  try {
    return await runDaemon([...daemon.services, choosing, watchdog(vitals)], log, signal);
  } finally {
    etcd.close();
  }
}
