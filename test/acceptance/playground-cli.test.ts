import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { parseArguments } from '../../playground/cli/args.js';
import { parseCrmMon } from '../../playground/clusters/pacemaker.js';
import { PlaygroundError } from '../../playground/errors.js';
import { ensureLayer } from '../../playground/layer.js';
import { playgroundPaths } from '../../playground/paths.js';
import { planHosts } from '../../playground/plan.js';
import { chooseRelease } from '../../playground/release.js';

const main = fileURLToPath(new URL('../../playground/main.js', import.meta.url));

test('a usage error prints one line to stderr and exits with status 2', () => {
  const wrong: [string[], RegExp][] = [
    [['up', '--frobnicate'], /--frobnicate/],
    [['frobnicate'], /unknown command 'frobnicate'/],
    [[], /no command/],
    [['up', '--nodes', 'many'], /--nodes: 'many' is not a whole number/],
    [['up', '--nodes', '10'], /nodes: 10 is not a whole number from 1 to 9/],
    [['up', '--release', 'sid'], /hosts cannot run the Debian release 'sid'. Choose bookworm or trixie/],
    [['up', '--cluster', 'mysql'], /--cluster: 'mysql' is not pacemaker or patroni/],
    [['up', '--cluster', 'patroni', '--agent', 'stock'], /--agent works only with --cluster pacemaker/],
    [['up', '--patroni', 'ttl=20'], /--patroni works only with --cluster patroni/],
    [
      ['up', '--cluster', 'patroni', '--patroni', 'ttl'],
      /--patroni: 'ttl' does not have the form NAME=VALUE/,
    ],
    [['up', '--cluster', 'patroni', '--apps', '0'], /apps: 0 is not a whole number from 1 to 9/],
    [['up', '--installed', '--nodes', '5'], /--nodes does not work with --installed/],
    [['up', '--installed', '--empty'], /--installed and --empty exclude each other/],
    [['down', '--json'], /down has no option --json/],
    [['up', '--disks', 'slow'], /--disks: 'slow' is not keeping or losing/],
    [['disk', 'pg01', 'slow'], /the state must be ok, cloud, slow TIME/],
    [['disk', 'pg01', 'slow', '50'], /'50' is not a time/],
    [['disk', 'pg01', 'hang', '601s'], /at most 600s/],
    [['disk', 'pg01', 'fail', '--only', 'wal'], /--only: 'wal' is not data or state/],
    [['drop', 'pg01', '101'], /'101' is not a whole number from 0 to 100/],
    [['kill'], /usage: kill NODE/],
    [['kill', 'pg01', 'pg02'], /usage: kill NODE/],
    [['status', '--name', '../etc'], /'..\/etc' is not a valid playground name/],
    [['status', '--name', ''], /'' is not a valid playground name/],
  ];
  for (const [args, message] of wrong) {
    const result = spawnSync(process.execPath, [main, ...args], { encoding: 'utf8', timeout: 60_000 });
    assert.match(result.stderr, message, args.join(' '));
    assert.equal(result.stderr.trim().split('\n').length, 1, result.stderr);
    assert.equal(result.stdout, '');
    assert.equal(result.status, 2, args.join(' '));
  }
});

test('--help lists every command, and the exit status is 0', () => {
  const result = spawnSync(process.execPath, [main, '--help'], { encoding: 'utf8', timeout: 60_000 });
  assert.equal(result.status, 0);
  for (const word of [
    'up',
    'down',
    'status',
    'exec',
    'psql',
    'kill',
    'start',
    'cut',
    'heal',
    'drop',
    'pause',
    'resume',
    'disk',
    'fencing',
    'purge',
  ]) {
    assert.match(result.stdout, new RegExp(`^  ${word} `, 'm'));
  }
});

test('if the playground is not up, `down` succeeds, and other commands exit with status 1', () => {
  for (const args of [['status'], ['exec', 'pg01', 'true'], ['psql', 'pg01'], ['kill', 'pg01']]) {
    const result = spawnSync(process.execPath, [main, '--name', 'never-made', ...args], {
      encoding: 'utf8',
      timeout: 60_000,
    });
    assert.match(result.stderr, /no playground 'never-made' is up/);
    assert.equal(result.status, 1);
  }
  const down = spawnSync(process.execPath, [main, '--name', 'never-made', 'down'], {
    encoding: 'utf8',
    timeout: 60_000,
  });
  assert.match(down.stdout, /there was no playground 'never-made'/);
  assert.equal(down.status, 0);
});

test('`exec` and `psql` forward the options after the node name, and do not parse them', () => {
  const parsed = parseArguments([
    '--name',
    'two',
    'exec',
    'pg01',
    'pgcm',
    'failover',
    '--name',
    'x',
    '--help',
  ]);
  assert.ok(parsed !== 'help');
  assert.equal(parsed.name, 'two');
  assert.deepEqual(parsed.positionals, ['pg01', 'pgcm', 'failover', '--name', 'x', '--help']);
  const dashes = parseArguments(['psql', '--name=two', 'pg01', '--', '-c', 'select 1']);
  assert.ok(dashes !== 'help');
  assert.equal(dashes.name, 'two');
  assert.deepEqual(dashes.positionals, ['pg01', '-c', 'select 1']);
  assert.equal(parseArguments(['exec', '--help']), 'help');
});

test('the hosts of each kind are numbered, and each host has a fixed address', () => {
  assert.deepEqual(
    planHosts(2, 1).map(({ name, kind, address }) => `${name} ${kind} ${address}`),
    [
      'pg01 postgres 10.77.0.11',
      'pg02 postgres 10.77.0.12',
      'app01 app 10.77.0.101',
      'client01 client 10.77.0.201',
    ],
  );
});

test('rejects a PGCM_PLAYGROUND_DIR that would inject mount options or make a socket path too long', () => {
  assert.throws(
    () => playgroundPaths('main', { PGCM_PLAYGROUND_DIR: '/run/a,upperdir=/etc' }),
    (error) => error instanceof PlaygroundError && error.exitStatus === 2,
  );
  assert.throws(
    () => playgroundPaths('main', { PGCM_PLAYGROUND_DIR: `/run/${'a'.repeat(100)}` }),
    /PGCM_PLAYGROUND_DIR is too long/,
  );
});

test('reads the designated controller (DC), the quorum, the nodes and their roles from crm_mon', () => {
  const xml = `<?xml version="1.0"?><pacemaker-result><summary>
    <current_dc present="true" version="2.1.5" name="pg02" id="2" with_quorum="true"/></summary>
    <nodes><node name="pg01" id="1" online="true"/><node name="pg02" id="2" online="false"/></nodes>
    <resources><clone id="msPostgresql" multi_state="true">
    <resource id="p" role="Slave" active="true"><node name="pg02" id="2" cached="true"/></resource>
    <resource id="p" role="Master" active="true"><node name="pg01" id="1" cached="true"/></resource>
    </clone></resources><node_attributes>
    <node name="pg01"><attribute name="master-p" value="1000"/></node>
    <node name="pg02"><attribute name="master-p" value="-INFINITY"/></node>
    <node name="pg03"><attribute name="p-status" value="HS:alone"/><attribute name="master-p" value="100"/></node>
    </node_attributes></pacemaker-result>`;
  assert.deepEqual(parseCrmMon(xml), {
    quorum: true,
    controller: 'pg02',
    online: ['pg01'],
    primary: 'pg01',
    promotable: ['pg01', 'pg03'],
    standbys: ['pg02'],
  });
  assert.deepEqual(parseCrmMon('Connection refused'), {
    quorum: false,
    controller: undefined,
    online: [],
    primary: undefined,
    promotable: [],
    standbys: [],
  });
});

test('when apt fails, the reason is shown, and the log of apt is kept', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'pgcm-layer-'));
  const path = process.env['PATH'];
  try {
    const unshare = `#!/bin/sh\necho 'E: Unable to locate package x' >&2\nexit 100\n`;
    writeFileSync(join(folder, 'unshare'), unshare, { mode: 0o755 });
    process.env['PATH'] = `${folder}:${path ?? ''}`;
    const request = {
      cache: join(folder, 'cache'),
      release: chooseRelease(undefined, {}),
      paths: playgroundPaths('t', { PGCM_PLAYGROUND_DIR: folder }),
      log: () => undefined,
      signal: AbortSignal.timeout(60_000),
    };
    await assert.rejects(
      ensureLayer(request),
      /packages failed[^]*layer\.log are:\n +E: Unable to locate package x/,
    );
    assert.match(readFileSync(join(folder, 'cache', 'layer.log'), 'utf8'), /Unable to locate/);
  } finally {
    process.env['PATH'] = path;
    rmSync(folder, { recursive: true });
  }
});
