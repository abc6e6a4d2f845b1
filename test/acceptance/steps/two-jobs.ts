/** Two jobs begin at once, while clients write and a database host is off. */
import assert from 'node:assert/strict';
import type { Hosts } from '../../../playground/hosts/hosts.js';
import type { ReadmeHost } from '../../../playground/hosts/installed.js';
import { eventually } from '../../support/eventually.js';
import { databaseHosts, primaryOf, sql, targetOf, untilWell } from '../installed-cluster.js';
import { whileWriting } from '../journey.js';

const patient = { timeoutMs: 240_000 };
const CA = 'cat /etc/pgcm/tls/ca.crt';

const note = (text: string): boolean => process.stdout.write(`${text.trim().replace(/^/gm, '# ')}\n`);
const onEach = (hosts: Hosts, on: readonly ReadmeHost[], command: string): Promise<string[]> =>
  Promise.all(on.map((name) => hosts.check(name, command)));
const ask = (hosts: Hosts, name: ReadmeHost, statement: string): Promise<string> =>
  hosts.check(name, 'runuser -u postgres -- psql -XAt 2>/dev/null', { input: statement });
const status = async (hosts: Hosts): Promise<string> =>
  (await hosts.run('app1', 'pgcm status', patient)).stdout;

async function untilSays(read: () => Promise<string>, wanted: RegExp): Promise<void> {
  let said = '';
  await eventually(async () => wanted.test((said = await read())), { limit: 120_000, every: 500 }).catch(() =>
    assert.match(said, wanted),
  );
}

/** A command must either work, or be refused because of the other job. @returns its output if it has worked */
async function pgcm(hosts: Hosts, name: ReadmeHost, words: string): Promise<string | undefined> {
  const { status: code, stdout, stderr } = await hosts.run(name, `pgcm ${words}`, patient);
  note(`pgcm ${words}: status ${String(code)}\n${stdout}`);
  if (code === 0) return stdout;
  assert.equal(code, 3, stdout + stderr);
  assert.match(stdout, /is running, for|holds the failover lock| reboots/);
  return undefined;
}

interface Site {
  readonly hosts: Hosts;
  readonly primary: ReadmeHost;
  readonly standby: ReadmeHost;
  /** The database hosts that run. */
  readonly on: readonly ReadmeHost[];
  readonly off: ReadmeHost;
}

/** What a job says about itself. `check` runs when both jobs have returned. */
interface Claim {
  readonly moves?: boolean;
  readonly check?: () => Promise<void>;
}

let memory = 5_000;

/** Each returns undefined if it was refused. */
const jobs = {
  switchover: async ({ hosts, primary }) =>
    (await pgcm(hosts, primary, 'failover')) ? { moves: true } : undefined,

  async restart({ hosts, primary, on }) {
    const began = new Date().toISOString();
    if (!(await pgcm(hosts, primary, 'restart --force'))) return undefined;
    const check = async (): Promise<void> => {
      for (const name of on)
        await untilSays(
          () => ask(hosts, name, `select pg_postmaster_start_time() > '${began}'`).catch(String),
          /^t$/m,
        );
    };
    return { moves: true, check };
  },

  async setting({ hosts, primary }) {
    const value = `${++memory}kB`;
    if (!(await pgcm(hosts, primary, `config set work_mem=${value} --force`))) {
      assert.notEqual(await sql(hosts, 'app1', 'show work_mem'), value);
      return undefined;
    }
    return { check: async () => assert.equal(await sql(hosts, 'app1', 'show work_mem'), value) };
  },

  /** Without the third host, no member of etcd may restart. So the replacement waits until it is cancelled. */
  async 'replace-ca'({ hosts, primary, standby, on, off }) {
    const processes = 'systemctl show --property=MainPID pgcm-etcd pgcm-supervise pgcm-proxy';
    const [trusted, running] = [await onEach(hosts, on, CA), await onEach(hosts, on, processes)];
    const command = hosts.run(primary, 'pgcm certificates replace-ca', patient);
    await untilSays(() => hosts.check(standby, 'pgcm operations'), /^replace-ca /m);
    // This stands for the timer.
    await hosts.check(standby, 'systemctl restart pgcm-upkeep');
    const check = async (): Promise<void> => {
      await untilSays(
        () => status(hosts),
        new RegExp(`^Running +the CA is being replaced[^]*work\\s+on\\s+${off}`, 'm'),
      );
      assert.match((await pgcm(hosts, standby, 'cancel replace-ca')) ?? '', /^Cancelled/);
      const { stdout, stderr } = await command;
      note(stdout + stderr);
      assert.match(stderr, /the cluster keeps its CA/);
      await eventually(async () => (await onEach(hosts, on, CA)).join() === trusted.join(), {
        limit: 60_000,
        every: 500,
      });
      assert.deepEqual(await onEach(hosts, on, processes), running);
    };
    return { check };
  },

  /** It comes second, because it takes the majority of etcd with it, and no command could then begin. */
  async reboot({ hosts, standby }) {
    // The journal also has the earlier shutdowns.
    const journal = `journalctl --unit pgcm-hand-over --since @${Math.floor(Date.now() / 1_000)}`;
    await untilSays(() => hosts.check(standby, 'pgcm operations'), /^\w+ +restart /m);
    await hosts.reboot(standby);
    const log = await hosts.check(standby, `${journal} --output cat | grep -v ^{`);
    note(log);
    assert.match(log, /waiting, because "restart" is running/);
    return { moves: log.includes('is the primary now') };
  },
} satisfies Record<string, (site: Site) => Promise<Claim | undefined>>;

export const pairs = [
  ['restart', 'switchover'],
  ['replace-ca', 'restart'],
  ['replace-ca', 'switchover'],
  ['setting', 'switchover'],
  ['setting', 'restart'],
  ['restart', 'reboot'],
] as const;

/** Each promotion begins a timeline. */
async function timeline(hosts: Hosts): Promise<number> {
  return parseInt(await sql(hosts, 'app1', 'select left(pg_walfile_name(pg_current_wal_lsn()), 8)'), 16);
}

async function untilIdle(hosts: Hosts): Promise<void> {
  await untilSays(() => status(hosts), /^(?![^]*\nRunning)[^]* standby +sync /);
}

export async function beginTogether(hosts: Hosts, pair: (typeof pairs)[number]): Promise<void> {
  const [standby, primary] = [await targetOf(hosts, 'app1'), await primaryOf(hosts)];
  const on = [primary, standby];
  const off = databaseHosts.find((name) => !on.includes(name)) ?? assert.fail();
  await hosts.off(off);
  // While two hosts are down, commits wait, and can time out.
  const errors = pair[1] === 'reboot' ? 'allowed' : 'none';
  await whileWriting(
    hosts,
    async () => {
      const first = await timeline(hosts);
      const site = { hosts, primary, standby, on, off };
      const started = pair.map((name): Promise<Claim | undefined> => jobs[name](site));
      await Promise.allSettled(started);
      const claims = (await Promise.all(started)).filter((claim) => claim !== undefined);
      assert.notEqual(claims.length, 0, 'each job has given way to the other');
      for (const { check } of claims) await check?.();
      await untilIdle(hosts);
      assert.equal((await timeline(hosts)) - first, claims.filter(({ moves }) => moves).length);
    },
    { errors },
  );
  await hosts.start(off);
  await untilWell(hosts, 'app1');
  assert.equal(await hosts.check(off, CA), await hosts.check(primary, CA));
}
