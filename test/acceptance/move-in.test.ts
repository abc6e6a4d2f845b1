import assert from 'node:assert/strict';
import { after, before, describe, it, type TestContext } from 'node:test';
import type { Hosts } from '../../playground/hosts/hosts.js';
import type { ReadmeHost } from '../../playground/hosts/installed.js';
import { chooseRelease } from '../../playground/release.js';
import { eventually } from '../support/eventually.js';
import { commandsOf } from '../support/manual.js';
import { databaseHosts, primaryOf, untilWell, Writers } from './installed-cluster.js';
import { bootPatroniSite, ETCD, logsOf, untilPatroniRuns, type PatroniSite } from './patroni-hosts.js';

const PAGE = 'docs/move-in.md';
const seed = Number(process.env['PGCM_TEST_SEED'] ?? 0);
/** Each release gets one layout. An odd seed swaps them. */
const layout =
  (chooseRelease(undefined, process.env).name === 'bookworm') === (seed % 2 === 0) ? 'debian' : 'upstream';

const [dryRun = ''] = commandsOf(PAGE, 'Prepare', { ETCD });
const [onStandby = '', onPrimary = '', withToken = '', stopSupervise = ''] = commandsOf(PAGE, 'Move', {
  ETCD,
});
const [startSupervise = '', moveBack = ''] = commandsOf(PAGE, 'Go back');

/** Runs a command, and kills it and its children shortly after it has begun a step that is not in the list. */
const KILLER = `
  const [command, delay, ...spared] = process.argv.slice(1);
  const child = require('node:child_process').spawn('sh', ['-c', command], { detached: true, stdio: ['ignore', 'pipe', 'inherit'] });
  let text = '', step;
  child.stdout.on('data', (more) => {
    text += more;
    if (step !== undefined) return;
    step = [...text.matchAll(/^  \\d+\\/\\d+  ([^:\\n]+)/gm)].map((found) => found[1]).find((one) => !spared.includes(one));
    if (step !== undefined) setTimeout(() => child.exitCode === null && process.kill(-child.pid, 'SIGKILL'), Number(delay));
  });
  child.on('exit', (status) => setTimeout(() => { console.log(JSON.stringify({ status, step, text })); process.exit(); }, 20));`;

describe(`a Patroni cluster in the layout "${layout}" moves in and back, as the manual says`, () => {
  let site: PatroniSite;
  let hosts: Hosts;
  let writers: Writers;
  let kills = 0;
  before(async () => {
    site = await bootPatroniSite('t-move-in', layout);
    ({ hosts } = site);
    await untilWell(hosts, 'app1');
    writers = await Writers.start(hosts, ['app1']);
    // psql ends at its first error.
    const read = `printf '%s\\n' 'SELECT 1 \\watch 0.2' | psql -v ON_ERROR_STOP=1 'host=localhost port=6432 dbname=app_ro user=app passfile=/etc/pgcm/app.pgpass' >/dev/null`;
    await hosts.check('app1', 'cat >/root/read && systemd-run --unit reader sh /root/read', { input: read });
  });
  after(() => hosts.end());

  /** Each test builds on the one before it. */
  let hasFailed = false;
  function step(name: string, work: (t: TestContext) => Promise<void>): void {
    it(name, async (t) => {
      assert.ok(!hasFailed, 'an earlier test has failed');
      try {
        await work(t);
      } catch (error) {
        hasFailed = true;
        t.diagnostic(await logsOf(hosts));
        throw error;
      }
    });
  }

  const run = (host: ReadmeHost, command: string): Promise<string> =>
    hosts.check(host, command, { timeoutMs: 300_000 });
  const psql = async (host: ReadmeHost, query: string): Promise<string> =>
    (await hosts.check(host, 'runuser -u postgres -- psql -XAtq', { input: query })).trim();
  const onAll = <T>(work: (host: ReadmeHost) => Promise<T>): Promise<T[]> =>
    Promise.all(databaseHosts.map(work));
  /** A new copy replaces this file. */
  const inodes = (): Promise<string[]> =>
    onAll((host) => hosts.check(host, `stat --format=%i ${site.data}/base/1/PG_VERSION`));
  const started = (host: ReadmeHost): Promise<string> => psql(host, 'SELECT pg_postmaster_start_time()');

  async function refusal(host: ReadmeHost, command: string): Promise<string> {
    const { status, stdout, stderr } = await hosts.run(host, command);
    assert.equal(status, 1, stdout + stderr);
    return stderr;
  }

  /** Which managers run on any database host. */
  async function managers(): Promise<readonly string[]> {
    const look = `systemctl is-active --quiet ${site.unit} && echo Patroni; systemctl is-active --quiet pgcm-supervise && echo pgcm; true`;
    return [...new Set((await onAll((host) => hosts.check(host, look))).join('').match(/\w+/g))];
  }

  async function runAndKill(host: ReadmeHost, command: string, spared: readonly string[], delay: number) {
    const words = [KILLER, `exec ${command}`, String(delay), ...spared].map(
      (word) => `'${word.replaceAll("'", `'\\''`)}'`,
    );
    const { stdout, stderr } = await hosts.run(host, `/usr/lib/pgcm/bin/node -e ${words.join(' ')}`, {
      timeoutMs: 300_000,
    });
    const ended = JSON.parse(stdout) as { status: number | null; step?: string; text: string };
    assert.ok(ended.status === null || ended.status === 0, `${host}: ${command}\n${ended.text}${stderr}`);
    assert.ok((await managers()).length < 2, `Patroni and pgcm both run after:\n${ended.text}`);
    return ended;
  }

  /** Kills the command in each of its steps, and runs it again. @returns the output of the run that has ended */
  async function killedInEveryStep(t: TestContext, host: ReadmeHost, command: string): Promise<string> {
    for (const steps: string[] = []; ;) {
      kills += 1;
      const { status, step = '', text } = await runAndKill(host, command, steps, ((kills + seed) * 97) % 300);
      if (status === 0) {
        assert.notEqual(steps.length, 0);
        t.diagnostic(`${host}: killed after the start of: ${steps.join(' | ')}\n${text}`);
        return text;
      }
      steps.push(step);
    }
  }

  async function powerLoss(host: ReadmeHost): Promise<void> {
    await hosts.kill(host);
    await hosts.start(host);
  }

  function joinCommand(output: string): string {
    const [printed, token = '', host = ''] =
      /echo (\S+) \| pgcm move-in (\S+) --token-file \S+/.exec(output) ?? assert.fail(output);
    const command = withToken.replace('HOST', host).replace('TOKEN', () => token);
    assert.equal(command, printed);
    return command;
  }

  const untilFollowed = (): Promise<unknown> =>
    onAll((host) =>
      run(host, "sh -c 'while systemctl cat pgcm-move-back >/dev/null 2>&1; do sleep 0.5; done'"),
    );

  async function assertPatroniIsBack(primary: ReadmeHost): Promise<void> {
    assert.deepEqual(await managers(), ['Patroni']);
    const { pause, members } = await untilPatroniRuns(site, 3);
    assert.notEqual(pause, true);
    assert.equal(members.find(({ role }) => role === 'leader')?.name, primary);
    const wanted = layout === 'debian' ? 'async,async' : 'async,sync';
    const states = `SELECT string_agg(sync_state, ',' ORDER BY sync_state) FROM pg_stat_replication WHERE state = 'streaming' AND usename IN (SELECT rolname FROM pg_roles)`;
    await eventually(async () => (await psql(primary, states)) === wanted, {
      limit: 60_000,
      every: 300,
      what: `the standbys are ${wanted}`,
    });
    assert.equal(
      await psql(primary, "SELECT string_agg(rolname, ',') FROM pg_roles WHERE rolname ~ '^pgcm'"),
      'pgcm',
    );
    assert.deepEqual(await onAll((host) => hosts.check(host, 'ls -A /etc/pgcm 2>/dev/null; true')), [
      '',
      '',
      '',
    ]);
    await untilWell(hosts, 'app1');
  }

  step('lists every change, and all that has no equivalent, and changes nothing', async (t) => {
    const [primary, standby] = await Promise.all([run('pg01', dryRun), run('pg02', dryRun)]);
    t.diagnostic(primary);
    for (const said of [primary, standby]) {
      assert.match(said, /no equivalent:\n(  - .*\n)*  - postgresql\.callbacks: /);
      assert.match(said, /the tags of pg03 become readers=off/);
      assert.match(said, /These proxies keep their clients and their configuration: app1\./);
      assert.ok(said.includes(`rename ${site.file} to ${site.file}.before-pgcm`), said);
      assert.doesNotMatch(said, /-secret|rep-pass/);
    }
    assert.match(
      standby,
      /restarts this standby once[^]*let pgcm run this standby, with the data that it has/,
    );
    assert.match(await refusal('pg01', onPrimary), /changed nothing\. First run pgcm move-in on pg02, pg03/);
    assert.match(
      await refusal('pg02', onStandby.replace('10.0.0.3:2379', '10.0.0.3:2397')),
      /etcd does not answer at http:\/\/10\.0\.0\.3:2397\./,
    );
    assert.notEqual((await untilPatroniRuns(site, 3)).pause, true);
    assert.deepEqual(await onAll((host) => hosts.check(host, 'ls -A /etc/pgcm 2>/dev/null; true')), [
      '',
      '',
      '',
    ]);
  });

  step(
    'moves in without a copy or a restart of the primary, although the command is killed in every step',
    async (t) => {
      const before = [await inodes(), await started('pg01')];
      await killedInEveryStep(t, 'pg02', onStandby);
      assert.match(await run('pg03', onStandby), /run the same command on pg01/);
      const { stdout: meanwhile } = await hosts.run('app1', 'pgcm status');
      assert.deepEqual(meanwhile.match(/Next: .*/g), ['Next: run pgcm move-in on pg01'], meanwhile);
      const join = joinCommand(await killedInEveryStep(t, 'pg01', onPrimary));
      await powerLoss('pg03');
      assert.equal(
        (await hosts.run('pg03', `systemctl start ${site.unit} || systemctl is-active ${site.unit}`)).stdout,
        'inactive\n',
      );
      assert.match(await refusal('pg02', join.replace('move-in', 'join')), /Use `pgcm move-in` instead/);
      await killedInEveryStep(t, 'pg02', join);
      assert.match(
        await run('pg03', join),
        /start PostgreSQL, which is stopped[^]*pgcm runs all members now/,
      );
      await run('app1', stopSupervise);
      assert.match(
        (await hosts.run('app1', 'pgcm status')).stdout,
        /Next: run pgcm status on a database host/,
      );
      t.diagnostic(await untilWell(hosts, 'pg01'));
      assert.deepEqual([await inodes(), await started('pg01')], before);
      assert.deepEqual(await managers(), ['pgcm']);
    },
  );

  step("has Patroni's settings and tags", async () => {
    const { members } = JSON.parse(await run('pg01', 'pgcm member list --json')) as {
      members: { priority: number; readers: boolean }[];
    };
    assert.deepEqual(
      members.map(({ priority, readers }) => [priority, readers]),
      [
        [50, true],
        [51, true],
        [50, false],
      ],
    );
    assert.equal(/^sync-mode = "strict"/m.test(await run('pg01', 'pgcm config list')), layout === 'upstream');
    const settings =
      "SELECT current_setting('max_connections'), current_setting('work_mem'), current_setting('restore_command')";
    const wanted = layout === 'debian' ? '100|4MB|/bin/false' : '120|6MB|/bin/false';
    assert.deepEqual(await onAll((host) => psql(host, settings)), [wanted, wanted, wanted]);
  });

  step(
    'goes back after a switchover, without a restart, although the command is killed in every step',
    async (t) => {
      // As after `pgcm backup setup`.
      await psql('pg02', "ALTER SYSTEM SET archive_mode = on; ALTER SYSTEM SET archive_command = 'true';");
      await run('pg01', 'pgcm restart pg02');
      await run('pg01', 'pgcm failover --to pg02');
      await untilWell(hosts, 'pg01');
      const before = [await inodes(), await started('pg01'), await started('pg02')];
      await run('pg01', 'pgcm config set lock_timeout=1h');
      assert.match(
        await refusal('pg01', moveBack),
        /would drop the settings of pgcm config \(lock_timeout\).*--force/,
      );
      assert.match(
        await run('pg01', `${moveBack} --force --dry-run`),
        /start Patroni[^]*Nothing was changed/,
      );
      await run('pg01', 'pgcm config unset lock_timeout');
      await run('app1', startSupervise);
      assert.match(
        await refusal('pg02', moveBack),
        /changed nothing\. First run pgcm move-back on pg01, pg03/,
      );
      await killedInEveryStep(t, 'pg01', moveBack);
      assert.match(await run('pg03', moveBack), /run pgcm move-back on pg02/);
      await powerLoss('pg03');
      assert.match(await refusal('pg01', onStandby), /the way back has begun/);
      await psql('pg02', 'ALTER SYSTEM RESET archive_mode; ALTER SYSTEM RESET archive_command;');
      assert.match(await killedInEveryStep(t, 'pg02', moveBack), /keeps all WAL/);
      assert.doesNotMatch(await run('pg03', moveBack), /archive_mode/);
      await killedInEveryStep(t, 'pg01', moveBack);
      await assertPatroniIsBack('pg02');
      assert.deepEqual([await inodes(), await started('pg01'), await started('pg02')], before);
      await run('app1', 'pgcm failover');
    },
  );

  step('has given no client an error, and has lost no commit', async () => {
    await writers.stopAndCheck('none');
    const { status, stdout } = await hosts.run(
      'app1',
      'systemctl is-active reader || { journalctl --unit reader; false; }',
    );
    assert.equal(status, 0, stdout);
  });

  step(
    'goes back from the middle of a second move, after the primary has twice lost its power there',
    async () => {
      await untilPatroniRuns(site, 3);
      await untilWell(hosts, 'app1');
      const primary = await primaryOf(hosts);
      const standbys = databaseHosts.filter((host) => host !== primary);
      await psql(primary, '\\c app\nDROP TABLE written_on_app1');
      writers = await Writers.start(hosts, ['app1']);
      await Promise.all(standbys.map((host) => run(host, onStandby)));
      const plan = [...(await run(primary, dryRun)).matchAll(/^  \d+\. (.*)/gm)].map(([, step = '']) => step);
      for (const last of ['create the certificates of the cluster', 'let pgcm run PostgreSQL']) {
        const spared = ['start PostgreSQL, which is stopped', ...plan.slice(0, plan.indexOf(last))];
        const { step: killedIn, text } = await runAndKill(primary, onPrimary, spared, 0);
        assert.equal(killedIn, last, text);
        await powerLoss(primary);
        assert.deepEqual(await managers(), []);
      }
      await run(primary, moveBack);
      await untilFollowed();
      await assertPatroniIsBack(primary);
      await writers.stopAndCheck('allowed');
    },
  );

  step('refuses a file that only root can use', async () => {
    const flags = '--etcd-user pgcm --etcd-password-file /root/password';
    await hosts.check('pg02', 'echo secret >/root/password');
    assert.match(
      await refusal('pg02', `${dryRun} ${flags}`),
      /pgcm-proxy on pg02 could not read \/root\/password/,
    );
  });

  step('takes all members back by itself if a step fails', async () => {
    const primary = await primaryOf(hosts);
    const fault = '[Service]\nExecStartPre=/bin/false\n';
    const install = 'install -D /dev/stdin /run/systemd/system/pgcm-proxy.service.d/fault.conf';
    await hosts.check(primary, `cat | ${install}`, { input: fault });
    for (const host of databaseHosts.filter((one) => one !== primary)) await run(host, onStandby);
    const { status, stderr } = await hosts.run(primary, onPrimary, { timeoutMs: 300_000 });
    assert.equal(status, 1);
    assert.match(stderr, /The move was taken back.*could not start pgcm-proxy/);
    await untilFollowed();
    await assertPatroniIsBack(primary);
    await hosts.check(primary, 'systemctl is-active pgbouncer');
  });
});
