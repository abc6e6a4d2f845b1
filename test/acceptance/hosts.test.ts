import assert from 'node:assert/strict';
import { after, before, it } from 'node:test';
import { Hosts } from '../../playground/hosts/hosts.js';
import { eventually } from '../support/eventually.js';

let hosts: Hosts;
before(async () => {
  hosts = await Hosts.create({ name: 't-hosts' });
  await Promise.all([hosts.up('one', '10.0.0.1'), hosts.up('two', '10.0.0.2')]);
});
after(() => hosts.end());

/** Whether host `one` reaches host `two`. Port 1 is closed, so "connection refused" proves that `two` answered. */
async function reaches(): Promise<boolean> {
  const { stderr } = await hosts.run('one', 'timeout 1 bash -c "</dev/tcp/two/1"');
  return stderr.includes('refused');
}

it('forwards stdin, stdout, stderr and the exit status of a command', async () => {
  const command = 'cat; word=three; echo "$word" >&2; exit 4';
  const result = await hosts.run('one', command, { input: 'two' });
  assert.deepEqual(result, { status: 4, stdout: 'two', stderr: 'three\n' });
});

it('the files of a host survive a power loss', async () => {
  await hosts.check('two', 'echo saved >/root/file');
  await hosts.kill('two');
  await assert.rejects(hosts.check('two', 'true'));
  assert.equal(await reaches(), false, 'a host without power must be silent');
  await hosts.start('two');
  assert.equal(await hosts.check('two', 'cat /root/file'), 'saved\n');
  await hosts.off('two');
  await hosts.start('two');
  assert.equal(await hosts.check('two', 'systemctl is-system-running'), 'running\n');
});

it('a host can be cut off from the network', async () => {
  await eventually(reaches, { limit: 10_000, what: 'the host `two` answers' });
  await hosts.cut('two');
  assert.equal(await reaches(), false);
  await hosts.heal('two');
  await eventually(reaches, { limit: 10_000, what: 'the host `two` answers again' });
});
