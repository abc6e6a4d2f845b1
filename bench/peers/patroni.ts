import { setTimeout as delay } from 'node:timers/promises';
import type { Playground } from '../../playground/client.js';
import { asPostgres, look, type Missing } from '../../playground/cluster.js';
import type { HostStatus } from '../../playground/protocol.js';
import { waitUntilNothingMissing } from '../cluster/cluster.js';
import {
  giveUpOnSilence,
  multiHost,
  ofKind,
  Refused,
  type Contender,
  type ConnectionMethod,
} from './contender.js';
import { behindPausedBouncer } from './paused-bouncer.js';
import { missingReplication, primaryOf } from '../cluster/replication.js';
import { CLIENT_RULE, requireSecured, secure } from './secure.js';

const config = '/etc/patroni/config.yml';
const cluster = 'playground';
/**
 * The benchmark runs with two sets of Patroni timeouts: `documented` (the defaults) and `tuned` (the lowest values that
 * Patroni's documentation allows). Each set has its own HAProxy port.
 */
const ports = { documented: 5000, tuned: 5001 } as const;
const times = {
  documented: { ttl: 30, loop_wait: 10, retry_timeout: 10 },
  tuned: { ttl: 20, loop_wait: 1, retry_timeout: 3 },
} as const;
/** How long new settings take to reach all members. Patroni rereads them every loop_wait seconds. */
const settingsTakeMs = times.documented.loop_wait * 1_000 + 1_000;
const beginsWithinMs = 120_000;
const settlesWithinMs = 90_000;
const commandMs = 60_000;

type Times = keyof typeof times;

/**
 * In this benchmark setup, Patroni and etcd run on the Postgres nodes. HAProxy on the application host finds the
 * primary through Patroni's REST API.
 */
export const patroni: Contender = {
  name: 'patroni',
  up: { cluster: 'patroni', apps: 1, until: 'hosts' },
  packages: ['patroni', 'haproxy', 'pgbouncer', 'etcd-server'],
  methods: [
    throughHaproxy('patroni_haproxy', 'Patroni, HAProxy', 'documented'),
    throughHaproxy('patroni_haproxy_tuned', 'Patroni, HAProxy, shorter timeouts', 'tuned'),
    {
      key: 'patroni_multi_host',
      title: 'Patroni, shorter timeouts, clients choose the host',
      prepare: async (playground, signal) => {
        await giveUpOnSilence(playground);
        await setTimes(playground, 'tuned', signal);
      },
      choosesHost: true,
      targets: (hosts, clients) => multiHost(ofKind(hosts, 'postgres'), clients),
    },
    behindPausedBouncer((playground, signal) => setTimes(playground, 'tuned', signal)),
  ],
  begin: async (playground, signal) => {
    await waitUntilNothingMissing(() => missingServices(playground), beginsWithinMs, signal);
    await replacePgcm(playground);
    await waitUntilNothingMissing(() => missing(playground), beginsWithinMs, signal);
    // Patroni rewrites pg_hba.conf from its own file, which it reads again after a SIGHUP.
    const rules = `$(sed 's/^  pg_hba:$/&\\n    - ${CLIENT_RULE}/' ${config})`;
    const written = `until grep -qxF '${CLIENT_RULE}' ${playground.postgres.data}/pg_hba.conf; do sleep 0.2; done`;
    await secure(
      playground,
      `text="${rules}"; echo "$text" >${config}; pkill -HUP -f '[b]in/patroni '; ${written}`,
    );
    await waitUntilNothingMissing(() => missing(playground), beginsWithinMs, signal);
    await requireSecured(playground);
  },
  move,
  restart: async (playground, { name }) => {
    await patronictl(playground, name, 'restart', cluster, '--force');
  },
  settle: (playground, signal) => waitUntilNothingMissing(() => missing(playground), settlesWithinMs, signal),
  restore: async (playground, lost, _primary, signal) => {
    await playground.start(lost.name);
    await waitUntilNothingMissing(() => missing(playground), settlesWithinMs, signal);
  },
};

function throughHaproxy(key: string, title: string, which: Times): ConnectionMethod {
  return {
    ...{ key, title },
    prepare: (playground, signal) => setTimes(playground, which, signal),
    targets: (hosts, clients) =>
      ofKind(hosts, 'app')
        .slice(0, 1)
        .map(({ name, address }) => ({ name, host: address, port: ports[which], clients })),
  };
}

/** The result completes the message "waiting for ...". */
async function missingServices(playground: Playground): Promise<Missing> {
  const slow = (await playground.hosts()).find(({ started }) => !started);
  return slow === undefined ? undefined : `the services on ${slow.name} to start`;
}

/** Stops pgcm and PgBouncer on the application host, and starts HAProxy instead. */
async function replacePgcm(playground: Playground): Promise<void> {
  const init = '/opt/pgcm/docker/init.py';
  const commands = [
    ['python3', init, 'ctl', 'stop', 'pgcm-proxy', 'pgcm-supervise', 'pgbouncer'],
    ['haproxy', '-D', '-f', '/opt/pgcm/bench/peers/haproxy.cfg'],
  ];
  for (const argv of commands) {
    const { status, stderr } = await playground.exec('app01', argv);
    if (status !== 0)
      throw new Error(`app01: ${argv.join(' ')} exited with status ${status}: ${stderr.trim()}`);
  }
}

async function setTimes(playground: Playground, which: Times, signal: AbortSignal): Promise<void> {
  const settings = Object.entries(times[which]).flatMap(([name, value]) => ['--set', `${name}=${value}`]);
  const { name } = await primaryOf(playground);
  const output = await patronictl(
    playground,
    name,
    'edit-config',
    cluster,
    '--force',
    '--quiet',
    ...settings,
  );
  if (/Not changed/.test(output)) return;
  await delay(settingsTakeMs, undefined, { signal });
}

/** Runs a switchover without naming a candidate. Patroni then picks the synchronous standby. */
async function move(playground: Playground, { name }: HostStatus): Promise<void> {
  const nodes = await playground.hosts('postgres');
  const other = nodes.find((node) => node.name !== name)?.name ?? name;
  const output = await patronictl(playground, other, 'switchover', cluster, '--leader', name, '--force');
  if (/Switchover failed/.test(output)) throw new Refused(output.trim());
}

/** @returns stdout and stderr. @throws if patronictl fails */
async function patronictl(playground: Playground, node: string, ...args: string[]): Promise<string> {
  const argv = asPostgres('patronictl', '-c', config, ...args);
  const { status, stdout, stderr } = await playground.exec(node, argv, { timeoutMs: commandMs });
  if (status !== 0)
    throw new Error(`${node}: patronictl ${args.join(' ')} exited with status ${status}: ${stderr}`);
  return `${stdout}\n${stderr}`;
}

/**
 * Checks Patroni, PostgreSQL and HAProxy. Returns a description of the first thing that is not ready yet, or undefined
 * if everything is ready. The description completes the message "waiting for ...".
 */
async function missing(playground: Playground): Promise<Missing> {
  const nodes = await playground.hosts('postgres');
  const view = await look(playground, nodes[0]?.name ?? '');
  return (
    playground.cluster.missing(view, nodes) ??
    (view.promotable.length === 0 ? 'Patroni to have a synchronous standby' : undefined) ??
    (await missingReplication(playground)) ??
    (await missingRoute(playground))
  );
}

/** Checks that each HAProxy port leads to the primary. The result completes the message "waiting for ...". */
async function missingRoute(playground: Playground): Promise<Missing> {
  const { address } = await primaryOf(playground);
  const [app] = await playground.hosts('app');
  for (const port of Object.values(ports)) {
    const target = `host=${app?.address ?? ''} port=${port} dbname=app user=app connect_timeout=2`;
    const argv = ['psql', '-XAtc', 'select host(inet_server_addr())', target];
    const { stdout } = await playground.exec('client01', argv);
    if (stdout.trim() !== address) return `HAProxy to forward port ${port} to ${address}`;
  }
  return undefined;
}
