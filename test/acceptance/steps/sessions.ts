/** Sessions on the application host, which the relay carries to a new backend or closes. */
import assert from 'node:assert/strict';
import type { Hosts } from '../../../playground/hosts/hosts.js';
import { readmeHosts } from '../../../playground/hosts/installed.js';
import { eventually } from '../../support/eventually.js';
import { primaryOf, sql, switchOver, untilWell } from '../installed-cluster.js';
import { connectionTo } from '../installed-endpoints.js';
import { newerPackage } from '../newer-package.js';
import { Session } from '../session.js';

const patient = { timeoutMs: 300_000 };
const PORTS = [6432, 6433];
const RELAY = 'pgcm-relay.socket pgcm-relay.service';
const STATE = `set search_path = tenant, public; set default_transaction_isolation = 'repeatable read';
  set app.tenant = 'seven'; prepare twice(int) as select 2 * $1`;
const READ_STATE = 'show search_path; show transaction_isolation; show app.tenant; execute twice(21)';
const BACKEND = 'select host(inet_server_addr()), pg_backend_pid(), pg_postmaster_start_time()';

/** What no new backend can be given, by the reason with which its session is closed. */
const obstacles = {
  listen: 'listen news',
  'advisory-lock': 'select pg_advisory_lock(7)',
  'temporary-object': 'create temporary table scratch ()',
} as const;

async function open(hosts: Hosts, port: number, statements: string): Promise<Session> {
  const session = Session.on(hosts, 'app1', connectionTo(port));
  await session.query(statements);
  assert.equal(session.errors, '');
  return session;
}

/**
 * Runs `work` beside a session with state on each port, and fails unless these still have all of it.
 * @param backends whether they must have the same backends afterwards
 */
export async function besideSessions(
  hosts: Hosts,
  backends: 'same' | 'new',
  work: () => Promise<unknown>,
  ports: readonly number[] = PORTS,
): Promise<void> {
  using stack = new DisposableStack();
  const sessions = [];
  for (const port of ports) {
    const session = stack.use(await open(hosts, port, STATE));
    sessions.push({ port, session, backend: await session.query(BACKEND) });
  }
  await work();
  for (const { port, session, backend } of sessions) {
    assert.deepEqual(
      { port, state: await session.query(READ_STATE), errors: session.errors },
      { port, state: 'tenant, public\nrepeatable read\nseven\n42', errors: '' },
    );
    assert.equal((await session.query(BACKEND)) === backend ? 'same' : 'new', backends, `port ${port}`);
  }
}

/** @returns the error that the client has got */
async function endOf(session: Session): Promise<string> {
  assert.equal(await session.query("select 'alive'"), '');
  return session.errors;
}

/** Runs `pgcm failover`. @returns what it says about the sessions */
async function tallyOf(
  hosts: Hosts,
  flags = '',
): Promise<{ readonly carried: unknown; readonly reasons: readonly string[] }> {
  const { findings } = JSON.parse(await hosts.check('pg01', `pgcm failover --json ${flags}`, patient)) as {
    readonly findings: readonly {
      readonly values?: { readonly carried?: number; readonly reason?: string };
    }[];
  };
  return {
    carried: findings.find(({ values }) => values?.carried !== undefined)?.values?.carried,
    reasons: findings.flatMap(({ values }) => values?.reason ?? []).sort(),
  };
}

export async function switchOverTwice(hosts: Hosts): Promise<void> {
  await besideSessions(hosts, 'new', async () => {
    await switchOver(hosts, 'pg01');
    await switchOver(hosts, 'pg01');
  });
}

export async function closeWithReason(hosts: Hosts): Promise<void> {
  using stack = new DisposableStack();
  const doomed = new Map<string, Session>();
  for (const [reason, statement] of Object.entries(obstacles))
    doomed.set(reason, stack.use(await open(hosts, 6433, statement)));
  const expected = { carried: PORTS.length, reasons: [...doomed.keys()].sort() };
  await untilWell(hosts, 'pg01');
  await besideSessions(hosts, 'new', async () => {
    assert.deepEqual(await tallyOf(hosts, '--dry-run'), expected);
    for (const session of doomed.values()) assert.equal(await session.query('select 1'), '1');
    assert.deepEqual(await tallyOf(hosts), expected);
  });
  for (const [reason, session] of doomed) assert.match(await endOf(session), new RegExp(`57P01.*${reason}`));
}

export async function restartProxy(hosts: Hosts): Promise<void> {
  await besideSessions(hosts, 'same', async () => {
    await hosts.check('app1', 'systemctl restart pgcm-proxy');
    await untilWell(hosts, 'app1');
  });
  // The new proxy must be able to move sessions that are older than it.
  await besideSessions(hosts, 'new', async () => {
    await hosts.check('app1', 'systemctl restart pgcm-proxy');
    await switchOver(hosts, 'pg01');
  });
}

export async function updatePackage(hosts: Hosts): Promise<void> {
  const pidOf = (unit: string): Promise<string> =>
    hosts.check('app1', `systemctl show --value --property=MainPID ${unit}`);
  await hosts.copy(await newerPackage(), 'app1', '/root/newer.deb');
  await besideSessions(hosts, 'new', async () => {
    const [proxy, relay] = [await pidOf('pgcm-proxy'), await pidOf('pgcm-relay')];
    await besideSessions(hosts, 'same', () =>
      hosts.check('app1', 'apt-get install --yes ./newer.deb', patient),
    );
    assert.notEqual(await pidOf('pgcm-proxy'), proxy);
    assert.equal(await pidOf('pgcm-relay'), relay);
    await switchOver(hosts, 'pg01');
  });
}

export async function restartInPlace(hosts: Hosts): Promise<void> {
  const primary = await primaryOf(hosts);
  // A move would empty this table, so the primary stays.
  await sql(hosts, 'app1', 'create unlogged table cached as select 1');
  await besideSessions(hosts, 'new', () => hosts.check('pg01', `pgcm restart ${primary}`, patient));
  assert.equal(await primaryOf(hosts), primary);
  assert.equal(await sql(hosts, 'app1', 'table cached; drop table cached'), '1');
}

export async function maskRelay(hosts: Hosts): Promise<void> {
  const isReported = async (): Promise<boolean> =>
    (await hosts.run('app1', 'pgcm status --json')).stdout.includes('"no-relay"');
  assert.equal(await isReported(), false);
  await hosts.check('app1', `systemctl mask --now ${RELAY}`);
  await eventually(isReported, {
    limit: 60_000,
    every: 500,
    what: 'pgcm status says that app1 has no relay',
  });
  {
    using session = await open(hosts, 6433, STATE);
    assert.equal(await session.query('select host(inet_server_addr())'), readmeHosts[await primaryOf(hosts)]);
    await hosts.check('pg01', 'pgcm failover', patient);
    assert.match(await endOf(session), /57P01|08P01/);
    using next = await open(hosts, 6433, STATE);
    assert.equal(await next.query('select host(inet_server_addr())'), readmeHosts[await primaryOf(hosts)]);
  }
  await hosts.check('app1', `systemctl unmask ${RELAY} && systemctl start ${RELAY}`);
  await eventually(async () => !(await isReported()), {
    limit: 60_000,
    every: 500,
    what: 'the relay is back',
  });
  await besideSessions(hosts, 'new', () => switchOver(hosts, 'pg01'));
}
