import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { appendFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, afterEach, before, describe, it } from 'node:test';
import { clusterStatus } from '../../src/cli/text/json.js';
import { eventually } from '../support/eventually.js';
import { NativeCluster } from './native-cluster.js';
import { PseudoTerminal } from './pseudo-terminal.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

describe('looking at a real cluster', () => {
  let cluster: NativeCluster;
  const opened: PseudoTerminal[] = [];
  before(async () => {
    cluster = await NativeCluster.start(2);
  });
  afterEach(() => Promise.all(opened.splice(0).map((terminal) => terminal.close())));
  after(() => cluster.remove());

  const access = (): readonly string[] => [
    ...['--cluster-manager', 'native', '--etcd-endpoints', cluster.etcd.endpoints.join()],
  ];
  function inTerminal(args: readonly string[], env: Record<string, string> = {}): PseudoTerminal {
    const terminal = new PseudoTerminal(['status', ...args, ...access()], { columns: 80, rows: 24 }, env);
    opened.push(terminal);
    return terminal;
  }

  async function report(name: string): Promise<{ stdout: string; read: (file?: string) => string }> {
    const member = cluster.member('pg01');
    const archive = join(member.folder, name);
    const { status, stdout, stderr } = await member.pgcm('report', archive);
    assert.equal(status, 0, stderr);
    const read = (file = '*'): string =>
      execFileSync('tar', ['-xzOf', archive, '--wildcards', `*/${file}`], {
        encoding: 'utf8',
        maxBuffer: 2 ** 26,
      });
    return { stdout, read };
  }

  it('pgcm status has colours on a terminal, unless NO_COLOR is set', async () => {
    await inTerminal(['--watch']).shows(/^All is well/);
    const [coloured, plain] = [inTerminal([]), inTerminal([], { NO_COLOR: '1' })];
    await Promise.all([coloured.ended, plain.ended]);
    assert.ok(coloured.output.includes('\x1b[2mMEMBER'), coloured.output);
    assert.match(plain.output, /^Failover {2}pg02 may be promoted/m);
    assert.ok(!plain.output.includes('\x1b'), plain.output);
  });

  it('pgcm status --watch refuses to write into a pipe', async () => {
    const { status, stderr } = await cluster.member('pg01').pgcm('status', '--watch');
    assert.equal(status, 2);
    assert.match(stderr, /--watch needs a terminal.*pgcm status --json/);
  });

  it('pgcm report has the status, the settings and the log, but no secret and no statement', async () => {
    const member = cluster.member('pg01');
    const passwordFile = join(member.folder, 'probe-password');
    writeFileSync(passwordFile, 'hunter2-in-a-file\n', { mode: 0o600 });
    member.configure(
      `probe-user = "probe"\nprobe-password-file = "${passwordFile}"\npatroni-password = "hunter2"`,
    );
    appendFileSync(
      join(member.data, 'postgresql.conf'),
      "archive_command = 'push hunter2 %p'\nwork_mem = 7MB\n",
    );
    await assert.rejects(member.ask("ALTER ROLE nobody\nPASSWORD 'hunter2'"));
    await assert.rejects(member.ask("SELECT 'hunter2'::int"));
    await member.ask("DO $$ BEGIN RAISE LOG 'somebody says hunter2-in-a-file'; END $$");

    const { read } = await report('healthy.tar.gz');
    assert.doesNotMatch(read(), /hunter2|a password/);
    assert.equal(clusterStatus.parse(Buffer.from(read('status.json')), 'status').members[0]?.role, 'primary');
    assert.match(read('history.json'), /pg01 has started/);
    assert.match(read('settings/pgcm.toml'), /^member-name = "pg01"$/m);
    assert.match(read('settings/postgresql.conf'), /^work_mem = 7MB$/m);
    assert.match(read('logs/postgresql.log'), /ready to accept connections[^]*somebody says \[hidden\]/);
  });

  it('pgcm status --watch survives a resize and a lost etcd, shows a failover, and restores the terminal', async () => {
    const terminal = inTerminal(['--watch']);
    const { display } = terminal;
    await terminal.shows(/^All is well\. pg01 is the primary[^]*\nAs of \S+ UTC\. Press q to quit\.$/);

    terminal.resize({ columns: 40, rows: 10 });
    await terminal.shows(
      /^All is well\. pg01 is the primary, and a\n {2}failover would work\.\n[^]*to quit\.$/,
    );
    await eventually(() => display.rows.every(({ length }) => length <= 40));
    terminal.resize({ columns: 120, rows: 50 });
    await terminal.shows(/^All is well.*work\.\n[^]*Latest events[^]*to quit\.$/);

    await cluster.etcd.killAll();
    await terminal.shows(
      /^Not (well|sure).*\n(?=[^]*Next: )[^]*etcd did not return[^]*^pg02 [^]*Latest events/m,
    );
    assert.doesNotMatch(display.text, /All is well/);
    const broken = await report('broken.tar.gz');
    assert.match(broken.stdout, /could not be read:\n {2}history\.json: etcd/);
    assert.match(broken.read('status.txt'), /etcd did not return/);

    await cluster.etcd.startAll();
    await terminal.shows(/^All is well/);
    const old = await cluster.primary();
    await old.crash();
    const { name } = await cluster.primary(old);
    await terminal.shows(
      new RegExp(`^Not well.* ${name} is the primary[^]*Latest events[^]*${name} has replaced ${old.name}`),
    );

    terminal.press('q');
    assert.equal(await terminal.ended, 1);
    assert.deepEqual(Object.fromEntries(display.modes), { 1049: false, 25: true, 7: true });
  });

  it('Ctrl-C ends pgcm status --all --watch', async () => {
    const terminal = inTerminal(['--all', '--watch']);
    await terminal.shows(/^\(no name\) +pg0\d/m);
    terminal.press('\x03');
    assert.equal(await terminal.ended, 130);
    assert.equal(terminal.display.modes.get('1049'), false);
  });
});
