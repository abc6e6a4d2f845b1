// `pgcm supervise` with fake adapters.
import { backupStoreOf, etcdOptions, runDaemon } from '../../src/daemons/parts.js';
import { Member } from '../../src/member/member.js';
import type { Config } from '../../src/config/options.js';
import type { SeenRecord } from '../../src/domain/replication/entitlement.js';
import { managerLog, type Log } from '../../src/domain/log.js';
import type { Etcd } from '../../src/adapters/etcd/client/client.js';
import { wireMember } from '../../src/daemons/supervise/member-wiring.js';
import { wireSupervise } from '../../src/daemons/supervise/wiring.js';
import type { Postgres } from '../../src/domain/postgres.js';
import type { MemberOptions } from '../../src/member/options.js';
import { Vitals } from '../../src/util/tasks/vitals.js';
import { API_PORT, nodeApi, PROXY_PORT } from './fakes/api.js';
import { connectEtcd } from './fakes/etcd-client.js';
import { ownWalOf } from './fakes/own-wal.js';
import { bouncerConsole } from './fakes/pgbouncer.js';
import { configuratorOf, FakeServer, type Installation } from './fakes/postgres-server.js';
import {
  admissionProbes,
  localClients,
  localPostgres,
  localRoles,
  loginProbes,
  replicationControl,
  type Login,
} from './fakes/postgres-sessions.js';
import { POSTGRES_PORT } from './fakes/postgres.js';
import { pauserOf, type HoldPause } from './fakes/pauser.js';
import { absent, quietParts, watchdog } from './left-out.js';
import { logOf } from './world/unit.js';
import type { Process } from './world/world.js';

export interface MemberSite {
  readonly config: Config;
  readonly own: Installation;
  readonly hasBouncer: boolean;
  readonly switchover: MemberOptions['operations']['switchover'];
  readonly holdPause: HoldPause;
}

export async function runSupervise(site: MemberSite, process: Process, signal: AbortSignal): Promise<number> {
  const { config } = site;
  const { world, host } = process;
  const log = managerLog(logOf(process), () => 'native');
  const etcd = connectEtcd(world, etcdOptions(config, undefined), log);
  const login = { world, address: host.address, timeout: config['postgres-timeout'].span };
  const vitals = new Vitals();
  const options = nativeOptions(site, { etcd, login, vitals, log });
  const postgres: Postgres = localPostgres(login, () => daemon.monitor.now());
  const { daemon, registration } = wireSupervise(config, {
    ...{ etcd, log, vitals, postgres, version: 'simulated' },
    deciders: { member: new Member(options) },
    bouncers: site.hasBouncer ? [bouncerConsole(world, host, config['pgbouncer-timeout'].span)] : [],
    proxy: nodeApi(world, `${host.address}:${PROXY_PORT}`),
    recordSeen: (on) => options.memory.read(on),
    replication: replicationControl(login),
    evidence: absent('the rejoin for other cluster managers'),
  });
  process.listen(API_PORT, daemon.node);
  try {
    return await runDaemon([...daemon.services, registration, watchdog(vitals)], log, signal);
  } finally {
    etcd.close();
  }
}

interface Adapters {
  readonly etcd: Etcd;
  readonly login: Login;
  readonly vitals: Vitals;
  readonly log: Log;
}

function nativeOptions(
  { config, own, switchover, holdPause }: MemberSite,
  { etcd, login, vitals, log }: Adapters,
): MemberOptions {
  const { world } = login;
  const { name, address } = own.host;
  const self = { name, host: `id-of-${name}`, address, port: POSTGRES_PORT, api: `${address}:${API_PORT}` };
  return wireMember(config, {
    ...{ ...quietParts, self, etcd, vitals, log, build: 'simulated' },
    server: new FakeServer(own, login),
    wal: ownWalOf(own, login),
    memory: own.file<SeenRecord>(world, 'highest'),
    local: (onEnd) => localRoles(login, onEnd),
    diskProbe: {
      volumes: () => Promise.resolve([{ path: '/data', holds: ['data', 'wal', 'state', 'etcd'] }]),
      async write() {
        const began = world.now;
        await world.current.flush(1);
        return world.now - began;
      },
      close: () => undefined,
    },
    // A real member asks its peers first, while the rest of the daemon already runs.
    clearance: () => world.current.sleep(world.span(5, 300)),
    probes: loginProbes(login),
    admission: admissionProbes(login),
    clients: localClients(login),
    lastKnown: own.file(world, 'last-known'),
    replication: replicationControl(login),
    disconnect: absent('pgcm remove'),
    apiOf: (endpoint) => nodeApi(world, endpoint),
    countReaders: () => Promise.resolve({ sessions: 0, oldest: undefined }),
    operations: {
      switchover,
      pauser: () => Promise.resolve(pauserOf(world, holdPause)),
      configurator: configuratorOf(own, login),
      memory: own.file(world, 'order'),
    },
    backups: { store: backupStoreOf(etcd), local: absent('backups') },
    upgrades: { local: absent('pgcm upgrade'), mark: own.file(world, 'upgrade') },
  });
}
