import assert from 'node:assert/strict';
import { once } from 'node:events';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { Playground } from '../../playground/client.js';
import { Command, reach, until } from './playground-command.js';
import { differences, lookAtMachine, type Machine } from './playground-machine.js';

// These tests cover the playground's simulated hosts: networking, power loss, and cleanup by the `down` command. The
// hosts must be running, but no working cluster is needed.

export const needsMachineAlone = 'the tests compare the process list before `up` and after `down`';

const folder = mkdtempSync(join(tmpdir(), 'pgcm-playground-test-'));
// Keep PGCM_PLAYGROUND_DIR if the test runner has set it. The runner cleans up that folder even if this test is killed.
const playgrounds = (process.env['PGCM_PLAYGROUND_DIR'] ??= join(folder, 'state'));
const environment = { PGCM_PLAYGROUND_DIR: playgrounds };
const ours = [folder, playgrounds];

after(async () => {
  for (const name of ['one', 'two', 'killed'])
    await new Command(['--name', name, 'down'], environment).status();
  rmSync(folder, { recursive: true, force: true });
});

/**
 * Asserts that the playground left nothing behind on the real machine. Retries for up to 10 s, because PID 1 of the
 * machine needs time to reap orphans, and the kernel needs time to unmount.
 */
async function assertUnchanged(before: Machine, when: string): Promise<void> {
  let left: string[] = [];
  await until(`the machine is unchanged ${when}`, 10_000, () => {
    left = differences(before, lookAtMachine(ours));
    return left.length === 0;
  }).catch(() => assert.fail(`the machine has changed ${when}:\n${left.join('\n')}`));
}

async function down(name: string): Promise<void> {
  const command = new Command(['--name', name, 'down'], environment);
  assert.equal(await command.status(), 0, command.output);
}

test('while a playground is up, lookAtMachine finds its processes and namespaces', async () => {
  const before = lookAtMachine(ours);
  const one = await Playground.up({ name: 'one', nodes: 1, apps: 0, until: 'hosts' });
  const found = differences(before, lookAtMachine(ours));
  await one.down();
  assert.ok(found.some((line) => line.startsWith('processes: new:')));
  assert.ok(found.some((line) => line.startsWith('namespaces: new: net:')));
  await assertUnchanged(before, 'after up and down');
});

test('`down` removes everything, no matter when `up` was killed', async (t) => {
  const state = join(playgrounds, 'killed');
  const freshCache = { ...environment, PGCM_PLAYGROUND_CACHE: join(folder, 'cache') };
  const points: [string, NodeJS.ProcessEnv][] = [
    [join(state, 'lock'), environment],
    ['apt-get update', freshCache],
    ['apt-get install', freshCache],
    ['starting pg01', environment],
    [join(state, 'world.json'), environment],
    [join(state, 'control.sock'), environment],
    [join(state, 'log', 'pg01.log'), environment],
    ['waiting for', environment],
  ];
  for (const [point, variables] of points) {
    await t.test(`when \`up\` has reached '${point.replace(state, 'STATE')}'`, async () => {
      const before = lookAtMachine(ours);
      const up = new Command(['--name', 'killed', 'up', '--nodes', '1', '--apps', '0'], variables);
      await reach(up, point, 300_000);
      assert.equal(await up.signal('SIGKILL'), null);
      await down('killed');
      await assertUnchanged(before, `after SIGKILL at '${point}' and down`);
    });
  }
});

test('an interrupted `up` removes everything that it has created', async () => {
  const before = lookAtMachine(ours);
  const up = new Command(['--name', 'killed', 'up', '--nodes', '1', '--apps', '0'], environment);
  await reach(up, 'waiting for', 300_000);
  assert.equal(await up.signal('SIGINT'), 1);
  assert.match(up.output, /ended by SIGINT/);
  await assertUnchanged(before, 'after Ctrl-C');
});

test('`down` aborts an `up` command that is still running', async () => {
  const before = lookAtMachine(ours);
  const up = new Command(['--name', 'killed', 'up', '--nodes', '1', '--apps', '0'], environment);
  await reach(up, 'waiting for', 300_000);
  await down('killed');
  assert.equal(await up.status(), 1);
  await assertUnchanged(before, 'after down');
});

test('if the cluster does not start in time, the error describes the first host', async () => {
  const before = lookAtMachine(ours);
  await assert.rejects(
    Playground.up({ name: 'one', nodes: 1, apps: 0, timeoutMs: 0 }),
    /did not start within 0 s.*The state of pg01:.*load: \d.*eth0.*10\.77\.0\.11/s,
  );
  await assertUnchanged(before, 'after a failed up');
});

test('two playgrounds run at the same time', async (t) => {
  const before = lookAtMachine(ours);
  // The tests disconnect and kill hosts. Disable fencing, so that Pacemaker does not react by fencing these hosts.
  const form = { nodes: 2, apps: 0, until: 'hosts', fencing: 'none' } as const;
  const one = await Playground.up({ name: 'one', ...form });
  const two = await Playground.up({ name: 'two', ...form });

  await t.test('`up` refuses a name that a running playground already uses', async () => {
    const again = new Command(['--name', 'one', 'up'], environment);
    assert.equal(await again.status(), 1);
    assert.match(again.output, /'one' is up already/);
  });

  await t.test('the two playgrounds have separate disks and networks', async () => {
    await one.exec('pg01', ['touch', '/root/mark-of-one']);
    assert.equal((await one.exec('pg01', ['test', '-e', '/root/mark-of-one'])).status, 0);
    assert.equal((await two.exec('pg01', ['test', '-e', '/root/mark-of-one'])).status, 1);
    assert.equal((await one.exec('pg02', ['test', '-e', '/root/mark-of-one'])).status, 1);
    await one.cut('client01');
    assert.equal(await reaches(one, 'client01'), false);
    await until('in the other playground, pg02 reaches client01', 60_000, () => reaches(two, 'client01'));
    await one.heal('client01');
    await until('pg02 reaches client01 after the cable of client01 was connected again', 60_000, () =>
      reaches(one, 'client01'),
    );
  });

  await t.test('a host keeps its files and its MAC address across a power loss', async () => {
    const mac = async (): Promise<string> =>
      (await one.exec('pg01', ['cat', '/sys/class/net/eth0/address'])).stdout;
    const address = await mac();
    await one.kill('pg01');
    const pg01 = (await one.hosts()).find(({ name }) => name === 'pg01');
    assert.equal(pg01?.power, 'off');
    assert.equal(pg01.reason, 'killed');
    await assert.rejects(one.exec('pg01', ['true']), /pg01 is off \(killed\)/);
    assert.equal((await two.exec('pg01', ['true'])).status, 0);
    await one.start('pg01');
    assert.equal((await one.exec('pg01', ['test', '-e', '/root/mark-of-one'])).status, 0);
    assert.equal(await mac(), address);
    await until('pg02 reaches pg01 after the restart of pg01', 60_000, () => reaches(one, 'pg01'));
  });

  await t.test('a killed host is silent, and does not close its connections', async () => {
    const { end } = await connectionTo(one, 'pg01');
    await one.kill('pg01');
    assert.equal(await end, 'silent');
    await one.start('pg01');
  });

  await t.test('if a cable is cut while its host is off, it stays cut after the host starts', async () => {
    const cable = async (): Promise<string | undefined> =>
      (await one.hosts()).find(({ name }) => name === 'pg01')?.cable;
    await one.kill('pg01');
    assert.equal(await cable(), 'plugged');
    await one.cut('pg01');
    await one.start('pg01');
    assert.deepEqual([await cable(), await reaches(one, 'pg01')], ['cut', false]);
    await one.heal('pg01');
    await until('pg02 reaches pg01 after the cable of pg01 was connected again', 60_000, () =>
      reaches(one, 'pg01'),
    );
  });

  await t.test('exec handles the exit status, input, environment, signals and a deadline', async () => {
    assert.equal((await one.exec('client01', ['sh', '-c', 'exit 42'])).status, 42);
    assert.equal((await one.exec('client01', ['cat'], { input: 'zebra' })).stdout, 'zebra');
    const { stdout } = await one.exec('client01', ['env']);
    assert.deepEqual(
      stdout
        .trim()
        .split('\n')
        .map((line) => line.split('=')[0])
        .filter((name) => !['PWD', 'SHLVL', '_'].includes(name ?? ''))
        .sort(),
      ['HOME', 'LANG', 'PATH', 'TERM'],
    );
    await assert.rejects(
      one.exec('client01', ['sleep', '987'], { timeoutMs: 300 }),
      /took longer than 300 ms/,
    );
    const child = await one.spawn('client01', [
      'sh',
      '-c',
      'trap "echo caught; exit 7" TERM; echo set; while :; do sleep 0.1; done',
    ]);
    child.stdout?.once('data', () => child.kill('SIGTERM'));
    assert.equal(await new Promise((resolve) => child.once('exit', resolve)), 7);
    await until('the killed commands are gone', 10_000, async () => {
      const { stdout: list } = await one.exec('client01', [
        'sh',
        '-c',
        'cat /proc/[0-9]*/cmdline | tr "\\0" " "',
      ]);
      return !list.includes('sleep 987') && !list.includes('echo caught');
    });
    const command = new Command(
      ['--name', 'one', 'exec', 'client01', 'sh', '-c', 'echo --name; exit 9'],
      environment,
    );
    assert.equal(await command.status(), 9);
    assert.equal(command.output, '--name\n');
  });

  await t.test('a simulated host cannot change the real machine', async () => {
    const { stdout } = await one.exec('pg01', ['cat', '/proc/mounts']);
    assert.doesNotMatch(stdout, /old-root/);
    assert.notEqual((await one.exec('pg01', ['sh', '-c', 'echo 1 >/proc/sys/kernel/sysrq'])).status, 0);
    assert.notEqual((await one.exec('pg01', ['touch', '/opt/pgcm/x'])).status, 0);
  });

  await t.test('`down` removes one playground, and leaves the other one running', async () => {
    await two.down();
    assert.equal((await one.exec('pg02', ['true'])).status, 0);
    await one.down();
    assert.equal(existsSync(playgrounds), false);
  });
  await assertUnchanged(before, 'after two playgrounds');
});

/**
 * Whether pg02 reaches `host` over the network. The check connects to a closed port, so "connection refused" means yes.
 */
async function reaches(playground: Playground, host: string): Promise<boolean> {
  const target = (await playground.hosts()).find(({ name }) => name === host)?.address ?? '';
  const probe = `exec 3<>/dev/tcp/${target}/9`;
  const { stderr } = await playground.exec('pg02', ['timeout', '5', 'bash', '-c', probe]);
  return stderr.includes('Connection refused');
}

/**
 * Opens a connection from pg02 to a host. The returned promise `end` resolves to 'ended' if the connection is closed
 * within 3 s, and to 'silent' if it stays open.
 */
async function connectionTo(
  playground: Playground,
  host: string,
): Promise<{ readonly end: Promise<'silent' | 'ended'> }> {
  const target = (await playground.hosts()).find(({ name }) => name === host)?.address ?? '';
  const serve = "require('node:net').createServer((socket) => socket.write('hello\\n')).listen(5000)";
  await playground.spawn(host, ['node', '-e', serve], { stdio: 'ignore' });
  const connect = `until exec 3<>/dev/tcp/${target}/5000; do sleep 0.1; done; read -r -u 3 hello; echo "$hello"`;
  const child = await playground.spawn(
    'pg02',
    ['timeout', '30', 'bash', '-c', `${connect}; timeout 3 cat <&3; exit $?`],
    { stdio: ['ignore', 'pipe', 'ignore'] },
  );
  const closed = once(child, 'exit');
  const greeting = once(child.stdout ?? assert.fail('the client has no standard output'), 'data');
  await Promise.race([greeting, closed.then(() => assert.fail(`pg02 cannot connect to ${host}`))]);
  // `timeout` exits with status 124 if the connection was still open after 3 s.
  return { end: closed.then(([status]) => (status === 124 ? 'silent' : 'ended')) };
}
