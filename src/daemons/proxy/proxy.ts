import { randomUUID } from 'node:crypto';
import { hostname } from 'node:os';
import type { Address } from '../../domain/address.js';
import { allowedBy } from '../../config/network-kinds.js';
import type { ConfigOf } from '../../config/options.js';
import { describeError, hasCode, PgcmError } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { Milliseconds } from '../../domain/time.js';
import type { Etcd } from '../../adapters/etcd/client/client.js';
import { EtcdPauseRequests } from '../../adapters/etcd/stores/switchover/pause-requests.js';
import { proxyRegistration } from '../../adapters/etcd/stores/cluster/proxy-registry.js';
import { apiServer } from '../../adapters/grpc/server.js';
import { TemplatedOutput } from '../../proxy/outputs/templated-output.js';
import { BouncerAbilities } from '../../adapters/pgbouncer/abilities.js';
import { PgBouncerIni, type PgBouncerIniOptions } from '../../adapters/pgbouncer/pgbouncer-ini.js';
import { askClients } from '../../adapters/postgres/client/clients.js';
import { withConnection } from '../../adapters/postgres/client/connection.js';
import { HandshakeProbe } from '../../adapters/postgres/client/handshake-probe.js';
import type { PostgresTls } from '../../adapters/postgres/client/login.js';
import { PostgresRouteProbe } from '../../adapters/postgres/client/route-probe.js';
import { proxyDaemon, type ProxyDaemon, type ProxyParts } from './daemon.js';
import { PatientProbe, SLOWEST_ANSWER } from '../../proxy/holding/patient-probe.js';
import { HEALTH_POLL_INTERVAL } from '../../proxy/proxy-answers.js';
import { sleep } from '../../util/time/deadline.js';
import { probeHost } from '../../util/net/probe-host.js';
import type { Service } from '../../util/tasks/service-group.js';
import { sdNotify } from '../../util/sd-notify.js';
import { STUCK_AFTER, Vitals } from '../../util/tasks/vitals.js';
import { SocketCutter } from '../../util/net/socket-cutter.js';
import type { Command } from '../../cli/context.js';
import {
  bouncersOf,
  certificates,
  isOwnEtcd,
  openEtcd,
  postgresTls,
  routeStore,
  runDaemon,
  topologyStore,
} from '../parts.js';
import { consoleUsersOf } from './console-users.js';
import { endpointsOf } from './endpoints.js';
import { proxyHttp } from './http.js';
import { copyRules } from './rules.js';
import { stagedFiles } from './staging.js';
import { installedNotices } from '../../operations/recovery/installed.js';
import { places } from '../../setup/places.js';
import { proxyLookout } from './recovery.js';
import { version } from '../../util/version.js';
import { proxyTrials } from '../trials.js';
import { extraSilence } from '../../domain/cluster/host-probe.js';

export const run: Command<'proxy'> = async ({ config, log, signal, env }) => {
  const bouncers = bouncersOf(config);
  const abilities = new BouncerAbilities(bouncers);
  const staged = stagedFiles(config['pgbouncer-timeout'], log);
  const writer = staged.add(config['pgbouncer-config-file'], bouncers);
  // Read the pgbouncer.ini template first: if it is invalid, pgcm exits before it has changed anything.
  const bouncerConfig = await openTemplate(config, { abilities, readers: bouncers, writer }, signal);
  await abilities.look(signal);
  const etcdTls = await certificates('etcd', config, log);
  const notices = isOwnEtcd(config) ? await installedNotices(log, places.proxyState) : undefined;
  const etcd = await openEtcd(config, log, etcdTls, notices);
  const host = hostname();
  const id = config['proxy-id'] || host;
  const followed = {
    pollInterval: config['etcd-stream-poll-interval'],
    getTimeout: config['etcd-get-timeout'],
  };
  const vitals = new Vitals();
  const running = await version(signal);
  const toPostgres = await postgresTls(config);
  const endpoints = endpointsOf(config, bouncerConfig, abilities, staged);
  const writing = [...bouncers, ...(endpoints.session ? [endpoints.session.bouncer] : [])];
  const probe = routeProbe(config, toPostgres, SLOWEST_ANSWER);
  const silence = (): Milliseconds => daemon.topology.value?.silenceTimeout ?? 0;
  const patient = new PatientProbe({
    postgres: probe ?? handshakeProbe(config),
    host: probeHost,
    silence,
    port: config['probe-port'],
    // Database hosts usually run etcd, so their firewalls admit the proxies on its port.
    otherPorts: config['etcd-endpoints'].flatMap(
      (endpoint) => /:(\d+)\/?$/.exec(endpoint)?.slice(1).map(Number) ?? [],
    ),
  });
  const daemon: ProxyDaemon = proxyDaemon({
    identity: { id, host, instance: randomUUID(), version: running },
    certificateExpires: () => etcdTls?.expires,
    // When an etcd member fails, probe the primary at once. The etcd member may have failed because its host is down,
    // and the primary may be on that host too.
    routes: routeStore(etcd, config, log, () => daemon.hold.probeNow()),
    topologies: topologyStore(etcd, config, log),
    requests: new EtcdPauseRequests(etcd, followed, log),
    registration: proxyRegistration(etcd, { id, host, member: config['member-name'] || undefined }, log),
    bouncers,
    connections: bouncers.map(({ connections }) => connections),
    config: bouncerConfig,
    endpoints,
    trials: proxyTrials(config, etcd, writing, toPostgres),
    outputs: config.output.map((output) => new TemplatedOutput(output)),
    replicas: {
      maxLag: config['max-replica-lag'],
      fallback: config['replica-fallback'],
      allows: allowedBy(config['route-allow']),
    },
    clients: clientList(config, toPostgres),
    probe: routeProbe(config, toPostgres, PAUSED_PROBE_TIMEOUT),
    probeStandby: (standby, on) =>
      probeHost({ host: standby, ports: [config['probe-port']] }, Math.max(STANDBY_SILENCE, silence()), on),
    hold: {
      probe: patient,
      isHostSilent: (address, on) => patient.isHostSilent(address, on),
      interval: config['probe-interval'],
      timeout: config['hold-timeout'],
      cut: cutter(config, log),
    },
    log,
    timeout: config['pgbouncer-timeout'],
    retryInterval: config['pgbouncer-retry-interval'],
    firstReadTimeout: config['etcd-get-timeout'],
    lookInterval: config['http-address'] === 'off' ? undefined : HEALTH_POLL_INTERVAL,
    onTurn: vitals.watch('applying routes', STUCK_AFTER + 10 * config['pgbouncer-timeout']),
  });
  probe?.watch((address) => daemon.hold.onHangUp(address));
  const socket = apiServer(daemon.control, {
    bindAddress: `unix:${config['proxy-socket']}`,
    access: {},
    log,
  });
  const http = proxyHttp({
    address: config['http-address'],
    daemon,
    etcd,
    vitals,
    version: running,
    log,
    certificates: etcdTls === undefined ? [] : [etcdTls],
  });
  const watchdog = sdNotify(env, (error) => log.warn(events.watchdogError, { error: describeError(error) }), {
    ready: http?.listening,
    stuck: () => vitals.stuck,
    pause: () => extraSilence(silence()),
  });
  try {
    const choosing = choosingEtcdMember(etcd, daemon);
    const lookout = notices && (await proxyLookout(etcd, notices, daemon.topology, etcdTls));
    return await runDaemon(
      [...daemon.services, ...staged.services, abilities, choosing, lookout, socket, http, watchdog, etcdTls],
      log,
      signal,
    );
  } finally {
    probe?.close();
    etcd.close();
  }
};

/**
 * The proxy chooses which etcd member to send its requests to. It chooses again periodically, and after each route
 * change. A route change usually means that a switchover is running, which keeps clients and etcd busy. To avoid adding
 * load at that moment, the proxy waits for ETCD_CHOICE_DELAY before each choice.
 */
const ETCD_CHOICE_DELAY: Milliseconds = 5_000;
const ETCD_CHOICE_INTERVAL: Milliseconds = 10_000;

export function choosingEtcdMember(etcd: Etcd, { proxy: { verified } }: ProxyDaemon): Service {
  return {
    name: 'choosing an etcd member',
    async run(signal) {
      while ((await sleep(ETCD_CHOICE_DELAY, signal)) === 'elapsed') {
        await etcd.chooseMember(verified.value?.route.address, signal);
        await verified.changed(ETCD_CHOICE_INTERVAL, signal);
      }
    },
  };
}

/** Opens the template of pgbouncer.ini. An invalid template is a usage error (exit status 2). */
async function openTemplate(
  config: ConfigOf<'proxy'>,
  pgbouncer: Pick<PgBouncerIniOptions, 'abilities' | 'readers' | 'writer'>,
  signal: AbortSignal,
): Promise<PgBouncerIni> {
  try {
    return await PgBouncerIni.open(
      {
        configFile: config['pgbouncer-config-file'],
        templateFile: config['pgbouncer-config-template-file'],
        timeout: config['pgbouncer-timeout'],
        ...pgbouncer,
      },
      signal,
    );
  } catch (error) {
    if (hasCode(error, 'bad-template')) throw new PgcmError('usage', error.message, { cause: error });
    throw error;
  }
}

/** For the probe that decides whether an abandoned pause may end. */
const PAUSED_PROBE_TIMEOUT: Milliseconds = 1_000;

function routeProbe(
  config: ConfigOf<'proxy'>,
  tls: PostgresTls | undefined,
  timeout: Milliseconds,
): PostgresRouteProbe | undefined {
  if (config['probe-user'] === '') return undefined;
  return new PostgresRouteProbe({
    port: config['probe-port'],
    user: config['probe-user'],
    database: config['probe-database'],
    password: config['probe-password'],
    tls,
    timeout,
    keeps: config['probe-keep-connection'],
  });
}

function clientList(config: ConfigOf<'proxy'>, tls: PostgresTls | undefined): ProxyParts['clients'] {
  const { 'pgbouncer-users-file': file, 'probe-port': port, 'probe-user': user } = config;
  const hasRules = config['pgbouncer-hba-file'] !== '';
  if (file === '' && hasRules) throw new PgcmError('usage', 'pgbouncer-hba-file needs pgbouncer-users-file');
  if (file === '') return undefined;
  const [database, password] = [config['probe-database'], config['probe-password']];
  const timeout = config['pgbouncer-timeout'];
  const login = { port, user, database, password, tls, timeout, mayBePooled: true };
  return {
    file,
    admin: { name: config['pgbouncer-user'], secret: config['pgbouncer-password'] },
    ask: (primary, signal) => withConnection({ ...login, socketDir: primary }, timeout, signal, askClients),
    consoleUsers: (signal) => consoleUsersOf(config, signal),
    copyRules: hasRules
      ? (primary, signal) =>
          withConnection({ ...login, socketDir: primary }, timeout, signal, (connection) =>
            copyRules(config, connection, signal),
          )
      : undefined,
  };
}

/** A standby whose host has not answered for this long loses its readers, unless silence-timeout is longer. */
const STANDBY_SILENCE: Milliseconds = 2_000;

/**
 * The fallback probe of the primary, used when the option probe-user is not set. It begins a login, but does not
 * complete it. With a role that does not exist, each probe could add a line to PostgreSQL's log. So the login uses the
 * role postgres, which almost every cluster has.
 */
function handshakeProbe(config: ConfigOf<'proxy'>): HandshakeProbe {
  return new HandshakeProbe({
    port: config['probe-port'],
    user: 'postgres',
    database: config['probe-database'],
    timeout: SLOWEST_ANSWER,
  });
}

function cutter(
  config: ConfigOf<'proxy'>,
  log: Log,
): (address: Address, signal: AbortSignal) => Promise<void> {
  if (!config['destroy-sockets']) return () => Promise.resolve();
  const sockets = new SocketCutter(config['probe-port'], log);
  return (address, signal) => sockets.cut(address, signal);
}
