import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { programFile } from '../../src/util/files/package-root.js';
import { eventually } from '../support/eventually.js';
import { operatedCluster, type OperatedCluster, type Shape } from './native-operated.js';
import { startPgBouncer, type PgBouncerServer } from './pgbouncer-server.js';
import { ServerProcess } from './server-process.js';

export interface MonitoredCluster extends OperatedCluster {
  /** The PgBouncer of the application host. Its database `app` leads to the primary. */
  readonly bouncer: PgBouncerServer;
  readonly proxy: ServerProcess;
  /** HOST:PORT of the HTTP server of each daemon. */
  readonly targets: readonly string[];
}

/** Three members and an application host, whose daemons all serve HTTP. */
export async function monitoredCluster(shape?: Shape, hasProbe = true): Promise<MonitoredCluster> {
  const operated = await operatedCluster('', (address) => ({ 'http-address': address }), shape);
  const { cluster } = operated;
  await (await cluster.primary()).ask("CREATE ROLE app LOGIN PASSWORD 'app'");
  const bouncer = await startPgBouncer({ databases: '' });
  const template = join(bouncer.folder, 'template');
  const database = 'app = host={{.Host}} port=5432 dbname=postgres user=app password=app';
  writeFileSync(template, `[databases]\n${database}\n${bouncer.settings}`);
  const password = join(bouncer.folder, 'password');
  writeFileSync(password, 'app', { mode: 0o600 });
  const options = {
    ...(hasProbe && { 'probe-user': 'app', 'probe-database': 'postgres', 'probe-password-file': password }),
    ...{ 'proxy-id': 'app01', 'proxy-socket': join(bouncer.folder, 'proxy.sock'), 'destroy-sockets': false },
    ...{ 'etcd-endpoints': cluster.etcd.endpoints.join(), 'http-address': cluster.addressOf(3) },
    ...{
      'pgbouncer-socket-dir': bouncer.folder,
      'pgbouncer-port': bouncer.port,
      'pgbouncer-password': 'secret',
    },
    ...{ 'pgbouncer-config-file': bouncer.iniFile, 'pgbouncer-config-template-file': template },
  };
  const flags = Object.entries(options).map(([name, value]) => `--${name}=${String(value)}`);
  const proxy = new ServerProcess(process.execPath, [programFile(), 'proxy', ...flags]);
  const remove = async (): Promise<void> => {
    await proxy.end('SIGKILL');
    await bouncer.stop();
    await operated.remove();
  };
  const ofProxy = `${cluster.addressOf(3)}:8633`;
  const isReady = async (): Promise<boolean> =>
    (await fetch(`http://${ofProxy}/readyz`).catch(() => undefined))?.ok === true;
  await eventually(isReady, { limit: 90_000, every: 100 }).catch(async (cause: unknown) => {
    await remove();
    throw new Error(`the proxy is not ready:\n${proxy.output}`, { cause });
  });
  const targets = [...cluster.members.map(({ address }) => `${address}:8632`), ofProxy];
  return { cluster, bouncer, proxy, targets, remove };
}
