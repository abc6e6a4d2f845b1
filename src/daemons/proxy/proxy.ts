import { basename, dirname, join } from 'node:path';
import type { Address } from '../../domain/address.js';
import type { ConfigOf } from '../../config/options.js';
import { describeError, hasCode, PgcmError } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { Milliseconds } from '../../domain/time.js';
import { apiServer } from '../../adapters/grpc/server.js';
import { TemplatedOutput } from '../../proxy/outputs/templated-output.js';
import { BouncerAbilities } from '../../adapters/pgbouncer/abilities.js';
import { PgBouncerIni, type PgBouncerIniOptions } from '../../adapters/pgbouncer/pgbouncer-ini.js';
import { SiteCopy } from '../../adapters/pgbouncer/loading/site-copy.js';
import { HandshakeProbe } from '../../adapters/postgres/client/handshake-probe.js';
import type { PostgresTls } from '../../adapters/postgres/client/login.js';
import { PostgresRouteProbe } from '../../adapters/postgres/client/route-probe.js';
import { SLOWEST_ANSWER } from '../../proxy/holding/patient-probe.js';
import { sdNotify } from '../../util/sd-notify.js';
import { Vitals } from '../../util/tasks/vitals.js';
import { SocketCutter } from '../../util/net/socket-cutter.js';
import type { Command } from '../../cli/context.js';
import { HarmCheck } from '../../adapters/pgbouncer/loading/harm-check.js';
import { bouncerNeeds } from './bouncer-needs.js';
import { refusalSource } from './refusals.js';
import { clientAnswers } from './client-answers.js';
import { followClientChanges } from '../../adapters/etcd/stores/cluster/client-changes.js';
import { certificates, isOwnEtcd, followOptions, openEtcd, postgresTls, runDaemon } from '../parts.js';
import { clientList, loginSource } from './clients.js';
import { detourFeed } from './detours.js';
import { endpointsOf } from './endpoints.js';
import { proxyHttp } from './http.js';
import { checkServers, endpointPages } from './load-balancer.js';
import { listenStateOf, publicAddressesOf } from '../../adapters/pgbouncer/listen-addr.js';
import { readLocalVip } from '../../setup/programs/virtual-address.js';
import { thisMachine } from '../identity/machine.js';
import { poolFeed } from './pools.js';
import { EtcdSpecPools } from '../../adapters/etcd/stores/operations/spec-pools.js';
import { processorTime } from '../../adapters/pgbouncer/pools/processor-time.js';
import { isRestarting, runtimeFolder } from './runtime.js';
import { stagedFiles } from './staging.js';
import { installedNotices } from '../../operations/recovery/installed.js';
import { places } from '../../setup/places.js';
import { lostHostsOf, proxyRecoveryWatch } from './recovery.js';
import { installedMinor, relayOf } from './relay.js';
import { buildId, version } from '../../util/version.js';
import { proxyTrials } from '../trials.js';
import { extraSilence } from '../../domain/cluster/host-probe.js';
import { wireProxy } from './wiring.js';
import { bouncersOf } from '../bouncers.js';
import { holdFile } from '../../proxy/holding/hold-file.js';
import { configuredServers } from '../../adapters/pgbouncer/configured-servers.js';
import type { PathTools } from '../../proxy/endpoints/path-check.js';
import { LARGE_FILE, readUserBytes } from '../../util/files/user-file.js';
import { keepHostName } from '../../setup/host-name.js';
import { proxyStop } from './restart.js';
import { withTimeout } from '../../util/time/deadline.js';
import { WaitingClients } from '../../util/tasks/waiting-clients.js';

export const run: Command<'proxy'> = async ({ config, rereadConfig, log, signal, env }) => {
  const isInstalled = config['pgbouncer-password-file'] === places.bouncerPassword;
  const runtime = runtimeFolder() || dirname(config['proxy-socket']);
  const relay = relayOf(config, { folder: `${runtime}-relay`, build: await buildId() }, isInstalled, {
    get isRecent(): boolean {
      return abilities.isRecent;
    },
  });
  const bouncers = bouncersOf(config, { delaysPackets: config['delay-packets'], log }, relay?.files.pooled);
  const abilities = new BouncerAbilities(bouncers, isInstalled ? await installedMinor(signal) : undefined);
  const waitingClients = new WaitingClients();
  const notices = isOwnEtcd(config) ? await installedNotices(log, places.proxyState) : undefined;
  const staged = stagedFiles({
    timeout: config['pgbouncer-timeout'],
    log,
    waitingClients,
    lostHosts: () => lostHostsOf(notices?.latest.value),
  });
  const writer = staged.add(config['pgbouncer-config-file'], bouncers);
  // Only the PgBouncers of `pgcm init` and `pgcm join` can have such a copy.
  const siteCopy = isInstalled ? new SiteCopy(places) : undefined;
  await siteCopy?.look(signal);
  // Read the pgbouncer.ini template first: if it is invalid, pgcm exits before it has changed anything.
  const bouncerConfig = await openTemplate(
    config,
    { abilities, readers: bouncers, writer, siteCopy, laneFile: relay?.files.pooled },
    signal,
  );
  await abilities.look(signal);
  const etcdTls = await certificates('etcd', config, log);
  const etcd = await openEtcd(config, log, etcdTls, notices);
  const vitals = new Vitals();
  const running = await version(signal);
  const toPostgres = await postgresTls(config);
  const endpoints = endpointsOf(config, bouncerConfig, abilities, log, staged, relay?.files);
  const writing = [...bouncers, ...(endpoints.session ? [endpoints.session.bouncer] : [])];
  const probe = routeProbe(config, toPostgres, SLOWEST_ANSWER);
  const holdPath = join(runtime, `${basename(config['proxy-socket'])}.hold`);
  const stop = proxyStop(signal, isRestarting, async () => {
    const limit = withTimeout(new AbortController().signal, config['pgbouncer-timeout'].span);
    return openTemplate((await rereadConfig?.(limit)) ?? config, { abilities, readers: bouncers }, limit);
  });
  const host = await keepHostName(config['member-name']);
  relay?.open();
  const { daemon, choosing, silence } = wireProxy(config, {
    etcd,
    vitals,
    log,
    version: running,
    certificateExpires: () => etcdTls?.expires,
    bouncers,
    connections: bouncers.map(({ pooled }) => pooled),
    config: bouncerConfig,
    siteCopy,
    detours: detourFeed(config, etcd, bouncerConfig),
    endpoints,
    relay,
    pools: poolFeed({
      spec: new EtcdSpecPools(etcd, followOptions(config), log),
      ini: bouncerConfig,
      bouncers,
      endpoints,
      abilities,
      hasModes: relay?.files.pooled !== undefined,
    }),
    processorTime,
    waitingClients,
    trials: proxyTrials(config, etcd, writing, toPostgres, (address) => probe?.noteLogin(address)),
    outputs: config.output.map((output) => new TemplatedOutput(output)),
    clients: clientList(config, {
      tls: toPostgres,
      probe,
      bouncers: [...writing, ...(endpoints.readOnly ? [endpoints.readOnly.bouncer] : [])],
      changes: (onChange, on) => followClientChanges(etcd, { ...followOptions(config), log }, onChange, on),
    }),
    logins: probe && loginSource(config, toPostgres, probe),
    refusals: probe && refusalSource(config, probe),
    routeProbe: (timeout) => routeProbe(config, toPostgres, timeout),
    primaryProbe: probe ?? handshakeProbe(config),
    paths: pathTools(config, bouncerConfig, toPostgres),
    publicAddresses: publicAddressesOf,
    listen: () => listenStateOf(config.listen, (address) => thisMachine.has(address), readLocalVip),
    cut: cutter(config, log),
    holdMemory: holdFile(holdPath, () => bouncerConfig.follows, log),
    isRestarting: stop.isRestarting,
    host,
  });
  probe?.watch((address) => daemon.hold.onHangUp(address));
  const socket = apiServer(daemon.control, {
    bindAddress: `unix:${config['proxy-socket']}`,
    access: {},
    log,
  });
  const pages = endpointPages(daemon.checks);
  const servers = [socket, ...checkServers(config.listen, pages, log)];
  const http = proxyHttp({
    pages,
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
    const recoveryWatch = notices && (await proxyRecoveryWatch(etcd, notices, daemon.topology, etcdTls));
    return await runDaemon(
      [
        ...daemon.services,
        ...staged.services,
        abilities,
        choosing,
        clientAnswers(config, host, etcd, log, relay?.lanes),
        recoveryWatch,
        ...servers,
        http,
        watchdog,
        etcdTls,
      ],
      log,
      stop.signal,
    );
  } finally {
    relay?.close();
    probe?.close();
    etcd.close();
  }
};

/** Opens the template of pgbouncer.ini. An invalid template is a usage error (exit status 2). */
async function openTemplate(
  config: ConfigOf<'proxy'>,
  pgbouncer: Pick<PgBouncerIniOptions, 'abilities' | 'readers' | 'writer' | 'siteCopy' | 'laneFile'>,
  signal: AbortSignal,
): Promise<PgBouncerIni> {
  try {
    return await PgBouncerIni.open(
      {
        configFile: config['pgbouncer-config-file'],
        templateFile: config['pgbouncer-config-template-file'],
        timeout: config['pgbouncer-timeout'],
        // Where the site manages PgBouncer's logins itself, its template says all, as with pgsql-cluster-manager.
        refusesStandbys: config['pgbouncer-users-file'] !== '',
        harms: new HarmCheck(bouncerNeeds(config)),
        ...pgbouncer,
      },
      signal,
    );
  } catch (error) {
    if (hasCode(error, 'bad-template')) throw new PgcmError('usage', error.message, { cause: error });
    throw error;
  }
}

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

function pathTools(
  config: ConfigOf<'proxy'>,
  template: PgBouncerIni,
  tls: PostgresTls | undefined,
): PathTools {
  return {
    async serversIn(file, signal) {
      const bytes = await readUserBytes(file, {
        limit: LARGE_FILE,
        timeout: config['pgbouncer-timeout'],
        signal,
      });
      return configuredServers(bytes.toString(), template);
    },
    probe({ host, port, mayBeForeign }, signal) {
      // The port of the clients counts, even if probe-port is wrong.
      const once = { ...config, 'probe-port': port, 'probe-keep-connection': false };
      const withLogin = mayBeForeign ? undefined : routeProbe(once, tls, SLOWEST_ANSWER);
      return (withLogin ?? handshakeProbe(once)).find(host as Address, signal);
    },
  };
}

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
