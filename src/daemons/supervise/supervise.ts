import type { Etcd } from '../../adapters/etcd/client/client.js';
import type { ApiAccess } from '../../adapters/grpc/access.js';
import { nodeApi } from '../../adapters/grpc/client.js';
import type { NodeService } from '../../domain/cluster/node-api.js';
import { apiServer } from '../../adapters/grpc/server.js';
import type { PostgresTls } from '../../adapters/postgres/client/login.js';
import { LocalPostgres } from '../../adapters/postgres/client/postgres.js';
import { PostgresReplication } from '../../adapters/postgres/replication/replication.js';
import { seenRecord } from '../../adapters/postgres/replication/seen-record.js';
import type { Command, CommandContext } from '../../cli/context.js';
import type { ConfigOf } from '../../config/options.js';
import { evidenceReader, postgresOptions, replicationOptions } from '../local-postgres.js';
import { certificates, coordinationStore, isOwnEtcd, openEtcd, postgresTls, runDaemon } from '../parts.js';
import type { Deciders } from './daemon.js';
import { localDoctor, remoteDoctor } from './doctor.js';
import { remoteHttp, superviseHttp, type SuperviseHttp, type SuperviseHttpParts } from './http.js';
import { nativeOptions } from './native.js';
import { observation } from './observation.js';
import { memberNotices, memberRecovery, type MemberRecovery } from './recovery.js';
import { remoteDaemon, type RemoteDaemon } from './remote-daemon.js';
import { webPage } from './web-page.js';
import type { Address } from '../../domain/address.js';
import type { ClusterManager, RemoteMembers } from '../../domain/cluster/cluster.js';
import type { Coordination, MemberReport } from '../../domain/cluster/coordination.js';
import { describeError } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import { managerLog, type Log } from '../../domain/log.js';
import { createManager, directing, type LocalParts } from '../../managers/registry.js';
import type { Sql } from '../../member/api/member-postgres.js';
import type { Member } from '../../member/member.js';
import type { MemberOptions } from '../../member/options.js';
import { ownLoss } from '../../operations/recovery/installed.js';
import { revocationCheck } from '../../setup/certificates/revocation.js';
import { places } from '../../setup/places.js';
import type { Certificates } from '../../util/crypto/certificates.js';
import { sdNotify } from '../../util/sd-notify.js';
import { Vitals } from '../../util/tasks/vitals.js';
import { buildId, version } from '../../util/version.js';
import { extraSilence } from '../../domain/cluster/host-probe.js';
import { commonParts, wireSupervise } from './wiring.js';
import { healthWatch, type HealthWatch } from './health-watch.js';
import { bouncersOf } from '../bouncers.js';

/** The entry point of `pgcm supervise`. Loads the certificates, connects to etcd, and runs the daemon. */
export const run: Command<'supervise'> = async (given) => {
  const { config } = given;
  const log = managerLog(given.log, () => config['cluster-manager']);
  const context = { ...given, log };
  const apiTls = await certificates('api', config, log);
  const etcdTls = await certificates('etcd', config, log);
  const toPostgres = await postgresTls(config);
  const notices = config['cluster-manager'] === 'native' ? await memberNotices(config, log) : undefined;
  const etcd = await openEtcd(config, log, etcdTls, notices);
  const lost = notices && (await ownLoss(notices, config['agent-state-dir']));
  if (lost !== undefined) {
    const { runLostHost } = await import('./lost-host.js');
    return runLostHost(context, etcd, lost).finally(() => etcd.close());
  }
  const identity = { tls: apiTls, token: config['api-token'] || undefined };
  const coordination = (): Coordination | undefined => deciders.member?.shared.coordination;
  const recovery = notices && (await memberRecovery(config, { etcd, notices, identity, coordination, log }));
  const vitals = new Vitals();
  const deciders = await decidersOf(config, log, () =>
    nativeOptions(config, etcd, { identity, tls: toPostgres, vitals, recovery, log }),
  );
  const health = healthWatch(config, etcd, coordination, log);
  const opened = { context, health, etcd, vitals, toPostgres, apiTls, etcdTls, deciders, recovery };
  try {
    const { manager } = deciders;
    return await (manager?.remote === undefined
      ? besidePostgres(opened)
      : forRemoteMembers(opened, manager, manager.remote));
  } finally {
    await recovery?.stopIfLost();
    etcd.close();
  }
};

async function decidersOf(
  config: ConfigOf<'supervise'>,
  log: Log,
  localParts: () => Promise<LocalParts>,
): Promise<Deciders> {
  const name = config['cluster-manager'];
  if (name === 'native') return { member: await createMember(await localParts()) };
  const manager = await createManager(name, { config, log });
  const director = await directing(name, config);
  if (director === undefined) return { manager };
  const parts = await localParts();
  return { manager, member: await createMember({ ...parts, director: director(parts) }) };
}

/** A process that runs no PostgreSQL need not load this code. */
async function createMember(options: MemberOptions): Promise<Member> {
  return new (await import('../../member/member.js')).Member(options);
}

interface Opened {
  readonly context: CommandContext<'supervise'>;
  readonly etcd: Etcd;
  readonly vitals: Vitals;
  readonly toPostgres: PostgresTls | undefined;
  readonly apiTls: Certificates | undefined;
  readonly etcdTls: Certificates | undefined;
  readonly deciders: Deciders;
  readonly health: HealthWatch;
  /** Only in a native cluster. */
  readonly recovery: MemberRecovery | undefined;
}

async function httpParts(opened: Opened): Promise<SuperviseHttpParts> {
  const { context, etcd, vitals, health } = opened;
  const { config, log, signal } = context;
  const web = webPage(config, await buildId(), log);
  const shown = {
    findings: health.samples,
    version: await version(signal),
    certificates: [opened.apiTls, opened.etcdTls].filter((one) => one !== undefined),
  };
  return { config, etcd, vitals, log, web, ...shown };
}

/** Runs `pgcm supervise` on the same host as PostgreSQL. See src/daemons/supervise/daemon.ts. */
async function besidePostgres(opened: Opened): Promise<number> {
  const { context, etcd, vitals, deciders, toPostgres } = opened;
  const { config, log, signal } = context;
  const postgres = new LocalPostgres(postgresOptions(config, toPostgres), () => daemon.monitor.now());
  const proxy = nodeApi(`unix:${config['proxy-socket']}`);
  const bouncers = bouncersOf(config);
  const recordSeen = seenRecord(config['agent-state-dir'], config['postgres-timeout']);
  const doctor = localDoctor(
    { config, tls: toPostgres, build: await buildId() },
    deciders.member !== undefined,
  );
  const coordination = coordinationStore(etcd, config, log);
  const report = async (on: AbortSignal): Promise<MemberReport | undefined> => {
    const own = await daemon.localName(on);
    return (await coordination.read(on)).reports.find(({ name }) => name === own);
  };
  const { daemon, registration } = wireSupervise(config, {
    etcd,
    vitals,
    log,
    deciders,
    postgres,
    bouncers,
    proxy,
    recordSeen,
    doctor,
    replication: new PostgresReplication(replicationOptions(config, toPostgres)),
    evidence: evidenceReader(config, toPostgres),
    version: await version(signal),
  });
  const http = superviseHttp(await httpParts(opened), daemon, bouncers, { doctor, report });
  try {
    const { answer, services = [] } = opened.recovery ?? {};
    const databases: NodeService['databases'] = async (...call) =>
      (await import('./databases.js')).answerDatabaseOrder({ config, etcd, log }, ...call);
    const node = Object.assign(
      daemon.node,
      deciders.manager === undefined && observation(config, etcd, postgresOptions(config, toPostgres), log),
      answer && { recovery: answer },
      { databases },
    );
    return await serve(
      opened,
      { node, services: [...daemon.services, ...services, registration] },
      http,
      deciders.member,
    );
  } finally {
    proxy.close();
    postgres.close();
  }
}

/**
 * Runs `pgcm supervise` in remote mode, in which it monitors the PostgreSQL servers over the network. See
 * src/daemons/supervise/remote-daemon.ts.
 */
async function forRemoteMembers(
  opened: Opened,
  manager: ClusterManager,
  members: RemoteMembers,
): Promise<number> {
  const { context, etcd, vitals, toPostgres } = opened;
  const { config, log } = context;
  const options = postgresOptions(config, toPostgres);
  const sql = (address: Address, port: number): Sql =>
    new LocalPostgres({ ...options, socketDir: address, port });
  // Most clusters require a password for connections from other hosts. So pgcm connects to PostgreSQL only if
  // postgres-password is set. Trying without a password would fill the server log with failed logins.
  const canLogIn = config['postgres-password'] !== '';
  const given = { config, tls: toPostgres, build: await buildId() };
  const daemon = remoteDaemon({
    ...commonParts(config, { etcd, vitals, log }),
    manager,
    members,
    sql: canLogIn ? sql : undefined,
    doctor: canLogIn ? (place) => remoteDoctor(given, place) : undefined,
  });
  return await serve(opened, daemon, remoteHttp(await httpParts(opened), daemon));
}

/** Serves the failover API, and runs the background services until the process is asked to stop. */
async function serve(
  opened: Opened,
  { node, services }: Pick<RemoteDaemon, 'node' | 'services'>,
  http: SuperviseHttp | undefined,
  member?: Member,
): Promise<number> {
  const {
    context: { config, log, signal, env },
    vitals,
    apiTls,
    etcdTls,
  } = opened;
  const server = apiServer(node, {
    bindAddress: config['bind-address'],
    access: apiAccess(opened),
    log,
  });
  const watchdog = sdNotify(env, (error) => log.warn(events.watchdogError, { error: describeError(error) }), {
    ready: Promise.all([server.listening, http?.listening]),
    stuck: () => vitals.stuck,
    pause: () => extraSilence(member?.observing.host.silence),
  });
  return await runDaemon(
    [server, ...services, apiTls, etcdTls, ...(http?.services ?? []), ...opened.health.services, watchdog],
    log,
    signal,
  );
}

function apiAccess({ context: { config }, apiTls: tls, etcd, deciders }: Opened): ApiAccess {
  const hosts = deciders.member?.options.removals;
  // pgcm can only revoke the certificates that it has issued.
  const isExternalEtcd = !isOwnEtcd(config);
  const isRevoked =
    hosts && config['api-tls-ca'] === places.ca
      ? revocationCheck({ etcd, isExternalEtcd }, hosts)
      : undefined;
  const names = { operators: config['api-operators'], readers: config['api-readers'] };
  return { token: config['api-token'] || undefined, tls: tls && { certificates: tls, ...names, isRevoked } };
}
