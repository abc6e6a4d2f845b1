import { chmodSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Client, type ClientConfig } from 'pg';
import { bouncersOf } from '../../src/daemons/bouncers.js';
import { endpointsOf } from '../../src/daemons/proxy/endpoints.js';
import { poolFeed } from '../../src/daemons/proxy/pools.js';
import { relayOf, type WiredRelay } from '../../src/daemons/proxy/relay.js';
import { RelayProcess, type LastingOrders } from '../../src/relay/relay-process.js';
import type { Values } from '../../src/domain/operations/spec.js';
import { Latest } from '../../src/util/tasks/latest.js';
import { stagedFiles } from '../../src/daemons/proxy/staging.js';
import type { ConfigOf } from '../../src/config/options.js';
import type { EndpointName } from '../../src/domain/routing/endpoints.js';
import type { LoginSource } from '../../src/domain/routing/renewal.js';
import type { ReplicaFallback } from '../../src/domain/routing/route-view.js';
import type { PublishedTopology } from '../../src/domain/cluster/published-topology.js';
import type { PauseRequest, ProxyState } from '../../src/domain/cluster/switchover.js';
import { BouncerAbilities } from '../../src/adapters/pgbouncer/abilities.js';
import { PgBouncerIni } from '../../src/adapters/pgbouncer/pgbouncer-ini.js';
import { RelayedPgBouncer } from '../../src/adapters/pgbouncer/relayed/relayed-bouncer.js';
import { SiteCopy } from '../../src/adapters/pgbouncer/loading/site-copy.js';
import { proxyDaemon } from '../../src/daemons/proxy/daemon.js';
import { runServices } from '../../src/util/tasks/service-group.js';
import { FakeLog } from '../fakes/log.js';
import { FakePauseRequests } from '../fakes/pause-requests.js';
import { FakeProxyRegistry } from '../fakes/proxies.js';
import { FakeRoutes } from '../fakes/routes.js';
import { FakeTopologies } from '../fakes/topologies.js';
import { eventually } from '../support/eventually.js';
import { pgbouncerProgram, type PgBouncerVersion } from './binaries.js';
import { giveToServer, startPgBouncer, type PgBouncerServer } from './pgbouncer-server.js';
import { freePort, ServerProcess } from './server-process.js';
import { WaitingClients } from '../../src/util/tasks/waiting-clients.js';

/** A host with a real proxy and real PgBouncers for all endpoints. Only etcd is fake. */
export class EndpointHost {
  readonly routes = new FakeRoutes();
  readonly topologies = new FakeTopologies(this.routes);
  readonly requests = new FakePauseRequests();
  /** Undefined stands for a damaged spec. */
  readonly pools = new Latest<Values | undefined>({});
  readonly log = new FakeLog();
  /** The address at which the probe gets no answer. */
  lost: string | undefined;
  holdTimeout = 60_000;
  /** With this, the next proxy renews the pools. */
  logins: LoginSource | undefined;
  /** How often the present proxy has probed the primary. */
  probes = 0;
  state: ProxyState | undefined;
  readonly processes = new Map<EndpointName, ServerProcess>();
  /** The build of the next proxy. The relay's is `1`. */
  build = '1';
  /** Undefined unless the host has a relay, and it runs. */
  relay: RelayProcess | undefined;
  #hasRelay = false;
  #isInstalled = false;
  #relayOrders: LastingOrders = {};
  #link: WiredRelay | undefined;
  #fallback: ReplicaFallback = 'none';
  #stop = new AbortController();
  #running: Promise<unknown> = Promise.resolve();

  private constructor(
    readonly pooled: PgBouncerServer,
    readonly ports: Readonly<Record<EndpointName, number>>,
    readonly version: PgBouncerVersion,
  ) {}

  static async start(
    version: PgBouncerVersion,
    databases: string,
    primary: string,
    readers?: { readonly fallback: ReplicaFallback; readonly topology?: PublishedTopology },
    more: { readonly hasRelay?: boolean; readonly isInstalled?: boolean; readonly settings?: string } = {},
  ): Promise<EndpointHost> {
    const pooled = await startPgBouncer({ databases: '', version });
    // The files that the proxy creates must be readable by PgBouncer.
    chmodSync(pooled.folder, 0o2770);
    const host = new EndpointHost(
      pooled,
      { session: await freePort(), 'read-only': await freePort() },
      version,
    );
    writeFileSync(
      host.file('template'),
      `[databases]\n${databases}\n${pooled.settings}\n${more.settings ?? ''}`,
    );
    host.routes.put(primary);
    host.#fallback = readers?.fallback ?? 'none';
    host.topologies.put(readers?.topology);
    host.#isInstalled = more.isInstalled === true;
    if (more.hasRelay === true) await host.startRelay();
    await host.startProxy();
    await host.startEndpoint('session');
    await host.startEndpoint('read-only');
    return host;
  }

  get lanes(): WiredRelay['lanes'] | undefined {
    return this.#link?.lanes;
  }

  file(name: string): string {
    return join(this.pooled.folder, name);
  }

  write(name: string, text: string): void {
    writeFileSync(this.file(name), text);
    giveToServer(this.file(name), 0o640);
  }

  logOf(name: EndpointName): string {
    return readFileSync(this.file(`pgbouncer-${name}.log`), 'utf8');
  }

  errorOf(name: EndpointName): string | undefined {
    return this.state?.endpoints?.find((endpoint) => endpoint.name === name)?.error;
  }

  async startEndpoint(name: EndpointName): Promise<void> {
    await eventually(() => existsSync(this.file(`${name}.ini`)) && this.errorOf(name) !== '');
    const started = new ServerProcess(pgbouncerProgram(this.version), [this.file(`${name}.ini`)]);
    this.processes.set(name, started);
    await eventually(() => {
      if (!started.running) throw new Error(started.output);
      return this.errorOf(name) === '';
    });
  }

  /** In this process, with what the last one has saved. */
  async startRelay(): Promise<void> {
    this.#hasRelay = true;
    const save = (orders: LastingOrders): void => void (this.#relayOrders = orders);
    const onRetired = (): void => void (this.relay = undefined);
    this.relay = new RelayProcess({ build: '1', save, onRetired, aloneFor: 1_500 }, this.#relayOrders);
    mkdirSync(this.file('relay'), { recursive: true });
    await this.relay.listen((name) => ({
      path: this.file(`relay/${name}`),
      writableAll: true,
    }));
  }

  stopRelay(): void {
    this.relay?.stop();
    this.relay = undefined;
  }

  async startProxy(): Promise<void> {
    this.#stop = new AbortController();
    this.probes = 0;
    const { iniFile, folder } = this.pooled;
    const timeout = 10_000;
    const abilities = new BouncerAbilities([this.pooled.bouncer]);
    await abilities.look(this.#stop.signal);
    const options = {
      ...{
        'pgbouncer-socket-dir': [folder],
        'pgbouncer-timeout': timeout,
        'pgbouncer-port': [this.pooled.port],
        'pgbouncer-database': 'pgbouncer',
      },
      ...{ 'pgbouncer-user': 'pgbouncer', 'pgbouncer-password': '' },
      'pgbouncer-users-file': this.#hasRelay ? 'users' : '',
      ...{
        'pgbouncer-session-port': this.ports.session,
        'pgbouncer-read-only-port': this.ports['read-only'],
      },
    } as unknown as ConfigOf<'proxy'>;
    const link = { folder: this.file('relay'), build: this.build, patience: 2_000 };
    const relay = (this.#link = relayOf(options, link, this.#isInstalled, abilities));
    relay?.open();
    const laneFile = relay?.files.pooled;
    const [bouncer = this.pooled.bouncer] = laneFile
      ? bouncersOf(options, { delaysPackets: false }, laneFile)
      : [];
    const files = { abilities, configFile: iniFile, templateFile: this.file('template'), timeout };
    const waitingClients = new WaitingClients();
    const staged = stagedFiles({ timeout, waitingClients, log: this.log }, folder);
    const siteCopy = new SiteCopy(
      { siteCert: this.file('site-copy.crt'), sitePair: this.file('site-copy.pem') },
      1_000,
    );
    await siteCopy.look(this.#stop.signal);
    const config = await PgBouncerIni.open(
      { ...files, laneFile, siteCopy, refusesStandbys: true, writer: staged.add(iniFile, [bouncer]) },
      this.#stop.signal,
    );
    const registration = new FakeProxyRegistry().registration('app01');
    const { routes, topologies, requests, log } = this;
    const endpoints = endpointsOf(options, config, abilities, this.log, staged, relay?.files);
    const spec = {
      read: () => Promise.resolve(this.pools.value),
      follow: async (onValues: (values: Values | undefined) => void, signal: AbortSignal) => {
        do onValues(this.pools.value);
        while ((await this.pools.changed(undefined, signal)) === 'changed');
      },
    };
    const daemon = proxyDaemon({
      ...{ routes, topologies, requests, log, config, timeout, outputs: [], probe: undefined },
      identity: { id: 'app01', host: 'app01', instance: 'i1', version: '0' },
      registration: { ...registration, set: (state) => void (this.state = state) },
      waitingClients,
      siteCopy,
      logins: this.logins,
      bouncers: [bouncer],
      connections: [bouncer instanceof RelayedPgBouncer ? bouncer.pooled : bouncer.connections],
      endpoints,
      relay,
      pools: poolFeed({
        spec,
        ini: config,
        bouncers: [bouncer],
        endpoints,
        abilities,
        hasModes: this.#isInstalled,
      }),
      replicas: { maxLag: 16_777_216, fallback: this.#fallback },
      hold: {
        probe: {
          find: (address) => {
            this.probes += 1;
            return Promise.resolve(
              address === this.lost ? { kind: 'silent', why: 'off' } : { kind: 'accepts' },
            );
          },
        },
        ...{ interval: 50, timeout: this.holdTimeout, cut: () => Promise.resolve() },
      },
      retryInterval: 200,
      firstReadTimeout: 1_000,
    });
    this.#running = runServices([...daemon.services, ...staged.services], this.#stop.signal);
  }

  async stopProxy(): Promise<void> {
    this.#stop.abort();
    await this.#running;
    this.#link?.close();
  }

  /** Writes a pause request, as a switchover does. */
  request(parts: Partial<PauseRequest>): void {
    const usual = { id: 'a', phase: 'pause', release: undefined, next: undefined } as const;
    this.requests.put({ ...usual, duration: 60_000, timeout: 10_000, ...parts });
  }

  async connect(name: EndpointName | 'pooled', config: ClientConfig = {}): Promise<Client> {
    const port = name === 'pooled' ? this.pooled.port : this.ports[name];
    const client = new Client({ host: '127.0.0.1', port, user: 'postgres', database: 'postgres', ...config });
    client.on('error', () => undefined);
    await client.connect();
    return client;
  }

  async stop(): Promise<void> {
    await Promise.all([...this.processes.values()].map((one) => one.end('SIGKILL')));
    await this.stopProxy();
    this.stopRelay();
    await this.pooled.kill();
    await this.pooled.stop();
  }
}
