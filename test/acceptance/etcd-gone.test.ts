import assert from 'node:assert/strict';
import { setTimeout as delay } from 'node:timers/promises';
import { after, before, it } from 'node:test';
import { proxyState } from '../../src/adapters/etcd/stores/cluster/proxy-registry.js';
import { eventually } from '../support/eventually.js';
import { Cluster } from './cluster.js';
import { Session } from './session.js';

// In this test, all etcd members are down. The outage outlasts every lease TTL and every retry delay in pgcm. It lasts
// 40 s by default, or ten minutes with PGCM_TEST_ETCD_OUTAGE=600.

const outageMs = Number(process.env['PGCM_TEST_ETCD_OUTAGE'] ?? '40') * 1_000;
/** How often each client runs a statement during the outage. */
const statementEveryMs = 1_000;

interface Bouncer {
  readonly name: string;
  readonly session: Session;
  readonly backend: string;
  readonly file: string;
  readonly mark: number;
}

let cluster: Cluster;
before(async () => {
  cluster = await Cluster.up('t-etcd-gone');
});
after(() => cluster.down());

it(`etcd is down for ${outageMs / 1_000} s: clients keep their connections and their route, and PgBouncer is not reloaded`, async (t) => {
  const primary = await cluster.primary();
  const bouncers = await Promise.all(cluster.bouncers.map(open));
  // Close the sessions even if the test fails. An open session would keep this process from exiting.
  t.after(() => bouncers.forEach(({ session }) => session.close()));

  await Promise.all(cluster.nodes.map((node) => cluster.service(node, 'stop', 'etcd')));
  const end = performance.now() + outageMs;
  let [longest, statements] = [0, 0];
  while (performance.now() < end) {
    longest = Math.max(longest, ...(await Promise.all(bouncers.map(stillServed))));
    statements += bouncers.length;
    await delay(statementEveryMs);
  }
  await Promise.all(cluster.nodes.map((node) => cluster.service(node, 'start', 'etcd')));
  const { published, revision } = await publishAgain(cluster.addressOf(primary));

  await eventually(async () => (await acknowledged(revision)).length === bouncers.length, {
    limit: 30_000,
    every: 200,
    what: 'every proxy has applied the route that was written after the outage',
  });
  await eventually(async () => (await registrations(bouncers)).every((at) => at !== undefined), {
    limit: 30_000,
    every: 200,
    what: 'every proxy is registered again',
  });
  const registered = Math.max(...(await registrations(bouncers)).map((at) => (at ?? 0) - published));
  const applied = Math.max(...(await Promise.all(bouncers.map((one) => appliedAt(one, revision)))));
  t.diagnostic(
    `Clients ran ${statements} statements during the outage, and the slowest statement took ${Math.round(longest)} ms. ` +
      `All proxies were registered ${registered} ms after etcd accepted writes again. ` +
      `They applied a new route within ${applied - published} ms.`,
  );

  assert.equal(await cluster.primary(), primary);
  for (const bouncer of bouncers) {
    await stillServed(bouncer);
    assert.equal(bouncer.session.errors, '', `a client of PgBouncer on ${bouncer.name} got an error`);
    assert.equal(
      await fileOf(bouncer.name),
      bouncer.file,
      `the config file of PgBouncer on ${bouncer.name} was written during the outage`,
    );
    const log = await cluster.logSince(bouncer.name, 'pgcm-proxy', bouncer.mark);
    const reloads = log.filter(({ event }) => event === 'pgbouncer.reload_configuration');
    assert.deepEqual(reloads, [], `PgBouncer on ${bouncer.name} was reloaded during the outage`);
    const holds = log.filter(({ event }) => event === 'hold.begin');
    assert.deepEqual(holds, [], `the proxy on ${bouncer.name} held its clients, although the primary worked`);
  }
});

async function open(name: string): Promise<Bouncer> {
  const session = await Session.open(cluster.playground, name);
  const backend = await session.query('select pg_backend_pid(), inet_server_addr()');
  return {
    ...{ name, session, backend },
    file: await fileOf(name),
    mark: await cluster.logMark(name, 'pgcm-proxy'),
  };
}

/** Checks that the client still reaches the same backend as before the outage. @returns how long the query took */
async function stillServed({ name, session, backend }: Bouncer): Promise<number> {
  const start = performance.now();
  assert.equal(
    await session.query('select pg_backend_pid(), inet_server_addr()'),
    backend,
    `PgBouncer on ${name} no longer uses the server connection from before the outage`,
  );
  return performance.now() - start;
}

/** The inode, the modification time and the size of pgbouncer.ini. If the file is replaced, the inode changes. */
function fileOf(host: string): Promise<string> {
  return cluster.output(host, 'stat', '-c', '%i %y %s', '/etc/pgbouncer/pgbouncer.ini');
}

/**
 * Writes the route (the address of the primary) as soon as etcd accepts writes again. The route is the same as before
 * the outage. Returns the time of this write. The logs use the same clock, so their timestamps can be compared with it.
 */
async function publishAgain(address: string): Promise<{ published: number; revision: bigint }> {
  const etcdctl = `env ETCDCTL_API=3 etcdctl --endpoints=${cluster.nodes
    .map((node) => `${cluster.addressOf(node)}:2379`)
    .join(',')} --command-timeout=1s`;
  const script = [`until ${etcdctl} put /master ${address} -w json; do sleep 0.02; done`, 'date +%s%3N'].join(
    '\n',
  );
  const { stdout, stderr, status } = await cluster.playground.exec('client01', ['sh', '-ec', script], {
    timeoutMs: 60_000,
  });
  assert.equal(status, 0, `the route could not be written after the outage: ${stderr}`);
  const [answer = '', published = ''] = stdout.trim().split('\n');
  const { revision } = (JSON.parse(answer) as { header: { revision: number } }).header;
  return { published: Number(published), revision: BigInt(revision) };
}

/** Returns the proxies that have applied this revision of the route, or a later one. */
async function acknowledged(revision: bigint): Promise<readonly string[]> {
  const values = await cluster.etcdctl('get', '--prefix', '--print-value-only', '/pgcm/proxies/');
  return values
    .split('\n')
    .filter((line) => line !== '')
    .map((line) => proxyState.parse(Buffer.from(line), '/pgcm/proxies/'))
    .filter(({ route }) => route !== undefined && route.revision >= revision)
    .map(({ id }) => id);
}

/** Reads the log of each proxy, and returns the time of its last registration in etcd. */
async function registrations(bouncers: readonly Bouncer[]): Promise<readonly (number | undefined)[]> {
  const logs = bouncers.map(({ name, mark }) => cluster.logSince(name, 'pgcm-proxy', mark));
  return (await Promise.all(logs)).map((lines) => {
    const line = lines.findLast(({ event }) => event === 'etcd.registered');
    return line === undefined ? undefined : Date.parse(String(line['ts']));
  });
}

async function appliedAt({ name, mark }: Bouncer, revision: bigint): Promise<number> {
  const log = await cluster.logSince(name, 'pgcm-proxy', mark);
  const line = log.find(
    (one) => one['event'] === 'route.applied' && BigInt(String(one['revision'])) >= revision,
  );
  assert.ok(line, `${name} has not logged that it applied revision ${revision}`);
  return Date.parse(String(line['ts']));
}
