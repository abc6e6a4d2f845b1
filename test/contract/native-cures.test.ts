import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { appendFileSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it, type TestContext } from 'node:test';
import { eventually } from '../support/eventually.js';
import { BINARIES } from './binaries.js';
import type { NativeCluster } from './native-cluster.js';
import type { NativeMember } from './native-member.js';
import { operatedCluster, type OperatedCluster } from './native-operated.js';
import { becomeServerUser, serverFolder } from './server-process.js';

becomeServerUser();

const patience = { limit: 60_000, every: 500 };

interface Shown {
  readonly code: string;
  readonly hosts: readonly string[];
  readonly text: string;
  readonly way_out: string;
}

/** Runs a command of the advice against the server with this socket. The test already runs as the user of PostgreSQL. */
const shell = (command: string, socket: string): string =>
  execFileSync('sh', ['-ec', command.replace('runuser -u postgres -- ', '')], {
    env: { PATH: `${BINARIES}:/bin`, PGHOST: socket, PGUSER: 'postgres' },
    ...{ cwd: '/', encoding: 'utf8' },
  });

describe('ordinary faults, and the commands that status gives for them', () => {
  let cluster: NativeCluster;
  let site: OperatedCluster;
  before(async () => {
    site = await operatedCluster();
    ({ cluster } = site);
  });
  after(() => site.remove());

  async function roles(): Promise<readonly [NativeMember, NativeMember, NativeMember]> {
    await cluster.isComplete();
    const primary = await cluster.primary();
    const [one = assert.fail(), other = assert.fail()] = cluster.others(primary);
    return [primary, one, other];
  }

  async function findings(): Promise<readonly Shown[]> {
    const { stdout } = await cluster.member('pg01').pgcm('status', '--json');
    return (JSON.parse(stdout) as { findings: readonly Shown[] }).findings;
  }

  async function until(isReached: (all: readonly Shown[]) => boolean): Promise<readonly Shown[]> {
    let all: readonly Shown[] = [];
    await eventually(async () => isReached((all = await findings())), patience).catch(() =>
      assert.fail(all.map(({ code, text, way_out: next }) => `${code}: ${text} (${next})`).join('\n')),
    );
    return all;
  }

  async function shown(code: string, words = /^/): Promise<Shown> {
    const isIt = (one: Shown): boolean => one.code === code && words.test(one.text);
    return (await until((all) => all.some(isIt))).find(isIt) ?? assert.fail();
  }

  const gone = (...codes: readonly string[]): Promise<unknown> =>
    until((all) => !all.some(({ code }) => codes.includes(code)));

  /** Starts a standby outside the cluster, as `pg_basebackup -R` makes it. @returns the folder of its socket */
  function startCopy(t: TestContext, source: NativeMember, primary: NativeMember): string {
    const folder = serverFolder('copy', '/dev/shm');
    const data = join(folder.path, 'data');
    shell(`pg_basebackup -R -N -c fast -D ${data}`, source.folder);
    const upstream = `primary_conninfo = 'host=${primary.folder} user=postgres'`;
    shell(`echo "${upstream}" >>${data}/postgresql.auto.conf`, '');
    shell(`pg_ctl start -s -D ${data} -l ${data}/log -o "-k ${folder.path} -h ''"`, '');
    t.after(() => {
      shell(`pg_ctl stop -s -m immediate -D ${data}`, '');
      folder.remove();
    });
    return folder.path;
  }

  const copyStreams = (socket: string): Promise<unknown> =>
    eventually(
      () => shell('psql -Atc "SELECT status FROM pg_stat_wal_receiver"', socket) === 'streaming\n',
      patience,
    );

  it('a copy of a promoted primary streams, and has no slot of a member', async (t) => {
    const [, standby] = await roles();
    assert.equal((await standby.pgcm('failover', '--to', standby.name)).status, 0);
    const auto = (): string => readFileSync(join(standby.data, 'postgresql.auto.conf'), 'utf8');
    await eventually(() => !/^primary_\w+ = '[^']/m.test(auto()), patience);
    const copy = startCopy(t, standby, standby);
    await copyStreams(copy);
    assert.equal(shell('psql -Atc "SHOW primary_slot_name"', copy), '\n');
  });

  it("a copy of a standby that has taken the standby's slot is named, and gives it back", async (t) => {
    const [primary, standby] = await roles();
    const copy = startCopy(t, standby, primary);
    await standby.crash();
    await copyStreams(copy);
    standby.start();
    const { hosts, way_out: next } = await shown('member-slot-taken', /is active for PID/);
    assert.deepEqual(hosts, [standby.name]);
    shell(/psql .*'(?=\. )/.exec(next)?.[0] ?? assert.fail(next), copy);
    await gone('member-slot-taken', 'member-without-wal');
    assert.ok(await standby.streams());
  });

  it('a host whose pgcm alone is stopped needs no start, and is not given up', async () => {
    const [, standby] = await roles();
    await standby.stop();
    const { way_out: next } = await shown('member-unreported');
    assert.match(next, new RegExp(`^its host runs.* on ${standby.name}: systemctl restart pgcm-supervise$`));
    standby.start();
    await gone('member-unreported', 'inspection-unanswered');
  });

  it('a member whose disk is not mounted says so, and comes back with the disk', async () => {
    const [, standby] = await roles();
    await standby.crash();
    renameSync(standby.data, `${standby.data}.disk`);
    mkdirSync(standby.data, 0o700);
    standby.start();
    await shown('member-data-missing');
    renameSync(`${standby.data}.disk`, standby.data);
    await gone('member-data-missing', 'member-postgres-unusable');
    await roles();
  });

  it('a base backup that lacks its volume is no work in progress', async () => {
    const [, standby] = await roles();
    await standby.crash();
    for (const path of [standby.data, join(standby.state, 'data')]) rmSync(path, { recursive: true });
    writeFileSync(join(standby.state, 'volume'), `${standby.data}\n`);
    standby.start();
    const { text } = await shown('member-repair-fails', /is not mounted/);
    shell(text.split('run there: ')[1] ?? assert.fail(text), '');
    await roles();
    await gone('member-repair-fails');
  });

  /** Runs the `pgcm` command with which this advice ends. */
  async function follow(advice: string): Promise<string> {
    const command = /(?:[Rr]un|run on pg0\d): pgcm (.*?)(?:\. |$)/.exec(advice)?.[1] ?? assert.fail(advice);
    const words = shell(`printf '%s\\n' ${command}`, '').split('\n').slice(0, -1);
    const { status, stdout, stderr } = await (await cluster.primary()).pgcm(...words);
    assert.equal(status, 0, stdout + stderr);
    return stdout;
  }

  const everywhere = async (setting: string): Promise<readonly unknown[]> => [
    ...new Set(await Promise.all(cluster.members.map((member) => member.ask(`SHOW ${setting}`)))),
  ];

  it('values from ALTER SYSTEM on the primary end up on every member, also one that needs a restart', async () => {
    const [primary] = await roles();
    const values = { work_mem: '48MB', wal_buffers: '24MB', log_line_prefix: "%m it's $HOME " };
    for (const [name, value] of Object.entries(values))
      await primary.ask(`ALTER SYSTEM SET ${name} = $v$${value}$v$`);
    await primary.ask('SELECT pg_reload_conf()');
    for (const [name, value] of Object.entries(values)) {
      const { way_out: next } = await shown('setting-differs-outside-spec', new RegExp(name));
      await gone('setting-needs-restart');
      await follow(next);
      await roles();
      assert.deepEqual(await everywhere(name), [value]);
    }
    const { text } = await shown('alter-system-overrides', /work_mem/);
    for (const name of Object.keys(values)) await primary.ask(`ALTER SYSTEM RESET ${name}`);
    await follow(text);
    await gone('setting-differs-outside-spec', 'alter-system-overrides', 'setting-needs-restart');
  });

  it('an edit that nobody has loaded ends up on every member', async () => {
    const [primary] = await roles();
    appendFileSync(join(primary.data, 'postgresql.conf'), 'random_page_cost = 1.25\n');
    await follow((await shown('setting-differs-outside-spec', /random_page_cost/)).way_out);
    assert.deepEqual(await everywhere('random_page_cost'), ['1.25']);
    await gone('setting-differs-outside-spec');
  });

  it('a change names the roles that keep their own value', async () => {
    const [primary] = await roles();
    await primary.ask(`CREATE ROLE reports; ALTER ROLE reports SET cpu_tuple_cost = 0.5`);
    assert.match(
      await follow('run: pgcm config set cpu_tuple_cost=0.02'),
      /ALTER ROLE .* overrides cpu_tuple_cost/,
    );
  });

  it('a member in maintenance lacks a new value, and gets it with the advice', async () => {
    const [primary, standby] = await roles();
    await follow(`run: pgcm maintenance on ${standby.name}`);
    assert.doesNotMatch(await follow('run: pgcm config set temp_buffers=12MB'), /in effect/);
    await follow((await shown('setting-awaits-maintenance')).way_out);
    await gone('setting-awaits-maintenance', 'setting-not-loaded');
    assert.deepEqual(await everywhere('temp_buffers'), [await primary.ask('SHOW temp_buffers')]);
  });

  it('an index that a switchover has interrupted is named on the new primary', async () => {
    const [primary, ...standbys] = await roles();
    // Unlike pgcm failover, a bare request does not make its target promotable.
    const record = await cluster.record();
    const standby = standbys.find(({ name }) => record?.entitled.has(name)) ?? assert.fail();
    await primary.ask('CREATE TABLE orders AS SELECT 1 AS id');
    // A build that waits for another session could finish when the move has terminated that one.
    await primary.ask(`CREATE FUNCTION slow(int) RETURNS int IMMUTABLE LANGUAGE plpgsql
      AS $$ BEGIN PERFORM pg_catalog.pg_sleep(600); RETURN $1; END $$`);
    const building = assert.rejects(primary.ask('CREATE INDEX CONCURRENTLY ON orders (slow(id))'));
    await eventually(async () => (await primary.ask('SELECT bool_and(indisvalid) FROM pg_index')) === false);
    await cluster.move(standby);
    await building;
    const { way_out: next } = await shown('work-left-behind');
    await standby.ask(next.split(`on ${standby.name}: `)[1] ?? assert.fail(next));
    await gone('work-left-behind');
  });

  it("a changed role of the standbys is put back, and one host's wrong password is not blamed on it", async () => {
    const [primary, standby] = await roles();
    for (const change of [`PASSWORD 'earlier'`, 'NOLOGIN', 'NOREPLICATION', `VALID UNTIL '2000-01-01'`]) {
      await primary.ask(`ALTER ROLE replicator ${change}`);
      const { way_out: next } = await shown('standby-role-changed');
      assert.equal((await standby.pgcm('repair-role')).status, 3);
      await follow(next);
      await gone('standby-role-changed', 'replication-login-fails');
    }
    standby.setPassword('wrong');
    await shown('replication-login-fails');
    await gone('standby-role-changed');
  });
});
