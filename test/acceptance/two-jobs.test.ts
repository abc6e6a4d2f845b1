// Two jobs begin at once, while clients write and a database host is off.
import assert from 'node:assert/strict';
import { after, before, it } from 'node:test';
import type { Hosts } from '../../playground/hosts/hosts.js';
import type { ReadmeHost } from '../../playground/hosts/installed.js';
import { eventually } from '../support/eventually.js';
import { seededShare } from '../support/share.js';
import { databaseHosts, primaryOf, sql, targetOf, untilWell, Writers } from './installed-cluster.js';
import { bootReadmeCluster } from './readme-disks.js';

const patient = { timeoutMs: 240_000 };
const CA = 'cat /etc/pgcm/tls/ca.crt';

let hosts: Hosts;
let off: ReadmeHost;
let on: readonly ReadmeHost[];

const note = (text: string): boolean => process.stdout.write(`${text.trim().replace(/^/gm, '# ')}\n`);
const onEach = (command: string): Promise<string[]> =>
  Promise.all(on.map((name) => hosts.check(name, command)));
const ask = (name: ReadmeHost, statement: string): Promise<string> =>
  hosts.check(name, 'runuser -u postgres -- psql -XAt 2>/dev/null', { input: statement });
const status = async (): Promise<string> => (await hosts.run('app1', 'pgcm status', patient)).stdout;

async function untilSays(read: () => Promise<string>, wanted: RegExp): Promise<void> {
  let said = '';
  await eventually(async () => wanted.test((said = await read())), { limit: 120_000, every: 500 }).catch(() =>
    assert.match(said, wanted),
  );
}

/** A command must either work, or be refused because of the other job. @returns its output if it has worked */
async function pgcm(name: ReadmeHost, words: string): Promise<string | undefined> {
  const { status: code, stdout, stderr } = await hosts.run(name, `pgcm ${words}`, patient);
  note(`pgcm ${words}: status ${String(code)}\n${stdout}`);
  if (code === 0) return stdout;
  assert.equal(code, 3, stdout + stderr);
  assert.match(stdout, /is running, for|holds the failover lock| reboots/);
  return undefined;
}

interface Roles {
  readonly primary: ReadmeHost;
  readonly standby: ReadmeHost;
}

/** What a job says about itself. `check` runs when both jobs have returned. */
interface Claim {
  readonly moves?: boolean;
  readonly check?: () => Promise<void>;
}

let memory = 5_000;

/** Each returns undefined if it was refused. */
const jobs = {
  switchover: async ({ primary }) => ((await pgcm(primary, 'failover')) ? { moves: true } : undefined),

  async restart({ primary }) {
    const began = new Date().toISOString();
    if (!(await pgcm(primary, 'restart --force'))) return undefined;
    const check = async (): Promise<void> => {
      for (const name of on)
        await untilSays(
          () => ask(name, `select pg_postmaster_start_time() > '${began}'`).catch(String),
          /^t$/m,
        );
    };
    return { moves: true, check };
  },

  async setting({ primary }) {
    const value = `${++memory}kB`;
    if (!(await pgcm(primary, `config set work_mem=${value} --force`))) {
      assert.notEqual(await sql(hosts, 'app1', 'show work_mem'), value);
      return undefined;
    }
    return { check: async () => assert.equal(await sql(hosts, 'app1', 'show work_mem'), value) };
  },

  /** Without the third host, no member of etcd may restart. So the replacement waits until it is cancelled. */
  async 'replace-ca'({ primary, standby }) {
    const processes = 'systemctl show --property=MainPID pgcm-etcd pgcm-supervise pgcm-proxy';
    const [trusted, running] = [await onEach(CA), await onEach(processes)];
    const command = hosts.run(primary, 'pgcm certificates replace-ca', patient);
    await untilSays(() => hosts.check(standby, 'pgcm operations'), /^replace-ca /m);
    // This stands for the timer.
    await hosts.check(standby, 'systemctl restart pgcm-upkeep');
    const check = async (): Promise<void> => {
      await untilSays(status, new RegExp(`^Running +the CA is being replaced[^]*work\\s+on\\s+${off}`, 'm'));
      assert.match((await pgcm(standby, 'cancel replace-ca')) ?? '', /^Cancelled/);
      const { stdout, stderr } = await command;
      note(stdout + stderr);
      assert.match(stderr, /the cluster keeps its CA/);
      await eventually(async () => (await onEach(CA)).join() === trusted.join(), {
        limit: 60_000,
        every: 500,
      });
      assert.deepEqual(await onEach(processes), running);
    };
    return { check };
  },

  /** It comes second, because it takes the majority of etcd with it, and no command could then begin. */
  async reboot({ standby }) {
    await untilSays(() => hosts.check(standby, 'pgcm operations'), /^\w+ +restart /m);
    await hosts.reboot(standby);
    const log = await hosts.check(standby, 'journalctl --unit pgcm-hand-over --output cat | grep -v ^{');
    note(log);
    assert.match(log, /waiting, because "restart" is running/);
    return { moves: log.includes('is the primary now') };
  },
} satisfies Record<string, (roles: Roles) => Promise<Claim | undefined>>;

const pairs = [
  ['restart', 'switchover'],
  ['replace-ca', 'restart'],
  ['replace-ca', 'switchover'],
  ['setting', 'switchover'],
  ['setting', 'restart'],
  ['restart', 'reboot'],
] as const;

/** Each promotion begins a timeline. */
async function timeline(): Promise<number> {
  return parseInt(await sql(hosts, 'app1', 'select left(pg_walfile_name(pg_current_wal_lsn()), 8)'), 16);
}

async function untilIdle(): Promise<void> {
  await untilSays(status, /^(?![^]*\nRunning)[^]* standby +sync /);
}

before(async () => {
  hosts = await bootReadmeCluster('t-two-jobs');
  on = ['pg01', await targetOf(hosts, 'app1')];
  off = databaseHosts.find((name) => !on.includes(name)) ?? assert.fail();
  await hosts.off(off);
});
after(() => hosts.end());

for (const pair of seededShare(pairs, 3))
  it(`${pair.join(' and ')}: nothing is lost or stuck, and both tell the truth`, async () => {
    await sql(hosts, 'app1', 'drop table if exists written_on_app1');
    const writers = await Writers.start(hosts, ['app1']);
    try {
      const [primary, first] = [await primaryOf(hosts), await timeline()];
      const roles = { primary, standby: on.find((name) => name !== primary) ?? assert.fail() };
      const started = pair.map((name): Promise<Claim | undefined> => jobs[name](roles));
      await Promise.allSettled(started);
      const claims = (await Promise.all(started)).filter((claim) => claim !== undefined);
      assert.notEqual(claims.length, 0, 'each job has given way to the other');
      for (const { check } of claims) await check?.();
      await untilIdle();
      assert.equal((await timeline()) - first, claims.filter(({ moves }) => moves).length);
    } finally {
      // While two hosts are down, commits wait, and can time out.
      await writers.stopAndCheck(pair[1] === 'reboot' ? 'allowed' : 'none');
    }
  });

it('all is well when the host is back', async () => {
  await hosts.start(off);
  await untilWell(hosts, 'app1');
  assert.equal(await hosts.check(off, CA), await hosts.check('pg01', CA));
});
