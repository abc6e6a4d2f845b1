import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { Playground } from '../../playground/client.js';
import { until } from './playground-command.js';

// These tests check the faults of the hosts' hardware. The hosts must be up, but the cluster need not work.

export const needsMachineAlone = 'a test counts the loop devices of all playgrounds';

const folder = mkdtempSync(join(tmpdir(), 'pgcm-playground-test-'));
process.env['PGCM_PLAYGROUND_DIR'] ??= join(folder, 'state');
let playground: Playground;
let other: Playground | undefined;

before(async () => {
  const form = { name: 'disks', nodes: 1, apps: 0, until: 'hosts' } as const;
  playground = await Playground.up({ ...form, disks: 'losing', fencing: 'none' });
  await untilStarted();
});

after(async () => {
  await playground.down();
  await other?.down();
  rmSync(folder, { recursive: true, force: true });
});

async function sh(script: string): Promise<string> {
  const { status, stdout, stderr } = await playground.exec('pg01', ['sh', '-euc', script]);
  assert.equal(status, 0, `this script failed on pg01: ${script}\n${stderr}`);
  return stdout.trim();
}

async function powerLoss(): Promise<void> {
  await playground.kill('pg01');
  await playground.start('pg01');
  await untilStarted();
}

/** Waits until the services have started. Until then, a new host may have no data directory. */
async function untilStarted(): Promise<void> {
  await until('the services have started', 30_000, async () =>
    (await playground.hosts('postgres')).every(({ started }) => started),
  );
}

for (const place of ['/var/lib/postgresql', '/var/lib/etcd', '/var/lib/pgcm', '/var/lib/pacemaker']) {
  test(`in ${place}, only synced data survives a power loss`, async () => {
    await sh(`cd ${place}; echo lost >unsynced;
              echo kept >synced; sync synced; echo lost >>synced`);
    assert.equal(await sh(`cat ${place}/unsynced`), 'lost');
    await powerLoss();
    // After the power loss, `synced` may contain NUL bytes in place of the appended text. `tr` removes these bytes.
    assert.equal(await sh(`tr -d '\\0' <${place}/synced`), 'kept');
    assert.equal(await sh(`grep -s lost ${place}/unsynced || true`), '');
  });
}

test('the data directory survives a power loss right after the host has booted', async () => {
  const version = await sh('cat /var/lib/postgresql/*/main/PG_VERSION');
  await powerLoss();
  assert.equal(await sh('cat /var/lib/postgresql/*/main/PG_VERSION'), version);
});

test('filling up the PostgreSQL disk does not affect the etcd disk', async () => {
  await sh('fallocate -l 8G /var/lib/postgresql/filler 2>/dev/null || true');
  assert.match(await sh('cat /etc/services 2>&1 >/var/lib/postgresql/more || true'), /No space left/);
  await sh(
    'echo room >/var/lib/etcd/room; rm /var/lib/postgresql/filler; echo room >/var/lib/postgresql/more',
  );
});

const write = (place: string): string => `dd if=/dev/zero of=/var/lib/${place}/probe count=1 conv=fsync`;

async function timeOf(script: string): Promise<number> {
  const start = performance.now();
  await sh(script);
  return performance.now() - start;
}

test('a slow disk delays each flush, also after a power loss', async (t) => {
  t.after(() => playground.setDisks('pg01', { kind: 'ok' }));
  await playground.setDisks('pg01', { kind: 'slow', flushMs: 300 }, 'data');
  assert.ok((await timeOf(write('postgresql'))) >= 300);
  await powerLoss();
  assert.ok((await timeOf(write('postgresql'))) >= 300);
});

test('a hang ends by itself', async () => {
  const start = Date.now();
  await playground.setDisks('pg01', { kind: 'hang', forMs: 1_500 });
  await sh(write('etcd'));
  assert.ok(Date.now() - start >= 1_500);
});

test('a hang of one disk spares the other, and ends with a power loss', async () => {
  await playground.setDisks('pg01', { kind: 'hang', forMs: 60_000 }, 'data');
  const hanging = playground.exec('pg01', ['sh', '-c', write('postgresql')]);
  await sh(write('etcd'));
  await powerLoss();
  assert.notEqual((await hanging).status, 0);
  await sh(write('postgresql'));
});

test('a failed disk fails until the next power loss, and keeps its synced data', async () => {
  await sh('cd /var/lib/pgcm; echo kept >early; sync early');
  await playground.setDisks('pg01', { kind: 'fail' });
  await assert.rejects(sh(write('pgcm')), /Input.output error|Read-only/);
  await playground.setDisks('pg01', { kind: 'ok' });
  await assert.rejects(sh(write('pgcm')), /Input.output error|Read-only/);
  await powerLoss();
  assert.equal(await sh(`${write('pgcm')}; cat /var/lib/pgcm/early`), 'kept');
});

test('a host without losing disks says how to get them', async () => {
  await assert.rejects(playground.setDisks('client01', { kind: 'fail' }), /up --disks losing/);
});

/** How many of 200 pings pg01 answers. */
async function answers(): Promise<number> {
  const { stdout } = await playground.exec('client01', ['ping', '-qc200', '-i0.002', '-W1', 'pg01']);
  return Number(/(\d+) received/.exec(stdout)?.[1]);
}

test('a cable drops a share of the packets, also after a pause', async () => {
  assert.equal(await answers(), 200);
  await playground.dropPackets('pg01', 30);
  await playground.pause('pg01');
  await playground.resume('pg01');
  const count = await answers();
  await playground.dropPackets('pg01', 0);
  assert.ok(count > 50 && count < 150, `${count} answers, but about 98 were expected`);
  assert.equal(await answers(), 200);
});

test('a paused host runs nothing and answers nothing, until it is resumed or loses its power', async () => {
  await sh('echo >/run/ticks; exec >>/run/ticks 2>&1; while sleep 0.02; do echo; done &');
  const ticks = (): Promise<string> => sh('wc -l /run/ticks');
  await playground.pause('pg01');
  const before = await ticks();
  assert.equal(await answers(), 0);
  assert.equal(await ticks(), before);
  await playground.resume('pg01');
  await until('the loop goes on', 10_000, async () => (await ticks()) !== before);
  await playground.pause('pg01');
  await powerLoss();
  await until('the host answers', 20_000, async () => (await answers()) === 200);
});

test('two playgrounds have separate disks, and do not leak loop devices', async () => {
  const before = loopDevices();
  other = await Playground.up({
    ...({ name: 'disks2', nodes: 1, apps: 0, until: 'hosts' } as const),
    ...({ disks: 'losing', fencing: 'none' } as const),
  });
  await sh('touch /var/lib/postgresql/mine; sync -f /var/lib/postgresql');
  assert.equal((await other.exec('pg01', ['test', '-e', '/var/lib/postgresql/mine'])).status, 1);
  assert.equal(loopDevices(), before + 2);
  await Promise.all([powerLoss(), other.kill('pg01')]);
  await until('the powered-off host has no loop devices', 10_000, () => loopDevices() === before);
  await other.start('pg01');
  assert.equal(loopDevices(), before + 2);
  await other.setDisks('pg01', { kind: 'hang', forMs: 60_000 });
  await other.exec('pg01', ['sh', '-c', `${write('etcd')} >/dev/null 2>&1 &`]);
  await other.pause('pg01');
  await other.down();
  await until('the loop devices of the second playground are gone', 10_000, () => loopDevices() === before);
});

function loopDevices(): number {
  const list = execFileSync('losetup', ['--list', '--noheadings', '--output', 'BACK-FILE'], {
    encoding: 'utf8',
  });
  // The file of a leaked device has no name any more, so count them all.
  return list.split('\n').length - 1;
}
