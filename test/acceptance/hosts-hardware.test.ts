// The faults of hardware on Debian hosts with systemd. playground-disks.test.ts checks each fault more closely.
import assert from 'node:assert/strict';
import { after, before, it } from 'node:test';
import { Hosts } from '../../playground/hosts/hosts.js';
import { eventually } from '../support/eventually.js';

let hosts: Hosts;
before(async () => {
  hosts = await Hosts.create({ name: 't-hardware' });
  await hosts.up('one', '10.0.0.1');
  await hosts.up('two', '10.0.0.2');
  await hosts.useLosingDisks();
});
after(() => hosts.end());

/** Whether the kernel of `one` refuses a connection from `two`. */
async function answers(): Promise<boolean> {
  return (await hosts.run('two', "timeout 1 bash -c ': </dev/tcp/one/9'")).stderr.includes('refused');
}

const untilAnswers = (): Promise<unknown> => eventually(answers, { limit: 30_000, what: 'the host answers' });

it('a host is silent while it is paused, or while its cable drops everything', async () => {
  await hosts.pause('one');
  assert.equal(await answers(), false);
  await assert.rejects(hosts.run('one', 'true', { timeoutMs: 1_000 }), /took longer/);
  await hosts.resume('one');
  await untilAnswers();
  await hosts.dropPackets('one', 100);
  assert.equal(await answers(), false);
  await hosts.dropPackets('one', 0);
  await untilAnswers();
});

it('a power loss ends a pause and a hang, and discards unsynced data', async () => {
  await hosts.check('one', 'cd /var/lib/postgresql; echo kept >a; sync a; echo lost >b');
  await hosts.setDisks('one', { kind: 'hang', forMs: 30_000 });
  await hosts.pause('one');
  await hosts.kill('one');
  await hosts.start('one');
  await untilAnswers();
  assert.equal(await hosts.check('one', 'cat /var/lib/postgresql/[ab]'), 'kept\n');
});

it('a reboot loses nothing', async () => {
  await hosts.check('one', 'echo kept >/etc/unsynced');
  await hosts.reboot('one');
  assert.equal(await hosts.check('one', 'cat /etc/unsynced'), 'kept\n');
});
