import assert from 'node:assert/strict';
import { after, before, it, type TestContext } from 'node:test';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { eventually } from '../support/eventually.js';
import { sectionOf } from '../support/manual.js';
import { tells } from '../support/receiver.js';
import { primaryOf, switchOver, untilWell } from './installed-cluster.js';
import { heard, RECEIVER_URL, startReceiver } from './installed-receiver.js';
import { bootReadmeCluster } from './readme-disks.js';
import { untilAllAgree } from './verdicts.js';

const FOLDER = '/mnt/shared/backups';
const patient = { timeoutMs: 180_000 };

let hosts: Hosts;
before(async () => {
  hosts = await bootReadmeCluster('t-notify');
  await startReceiver(hosts);
});
after(() => hosts.end());

async function hears(test: TestContext, event: string, kind?: string): Promise<void> {
  const [began, what] = [performance.now(), `${event} ${kind ?? ''}`];
  await eventually(async () => tells(await heard(hosts), event, kind), {
    limit: 120_000,
    every: 1_000,
    what,
  });
  test.diagnostic(`${what} after ${Math.round((performance.now() - began) / 1_000)} s`);
}

it('one step of the manual sets notifications up, and the URL survives a setup of backups', async () => {
  const [command] = /pgcm notify .*/.exec(sectionOf('docs/start.md', '9. Get notified')) ?? assert.fail();
  await hosts.check('pg01', command.replace('WEBHOOK_URL', RECEIVER_URL));
  const backups = `install -d -o postgres -g postgres ${FOLDER} && pgcm backup setup ${FOLDER} && pgcm backup now`;
  await hosts.check('pg01', backups, patient);
  await hosts.check('pg02', 'pgcm notify test');
  assert.match((await hosts.run('app1', 'pgcm notify')).stderr, /application host/);
  await switchOver(hosts, 'pg01');
});

it('the receiver hears of a failed backup and of forgotten maintenance, but not of the switchover', async (test) => {
  await hosts.check(
    'pg01',
    `chmod -R a-w ${FOLDER}/backup && ! pgcm backup now && pgcm maintenance on`,
    patient,
  );
  try {
    await hears(test, 'problem', 'maintenance');
    await hears(test, 'problem', 'backup');
    await untilAllAgree(hosts, 'pg03');
    const told = (await heard(hosts)).flatMap(({ event, findings }) => [
      event,
      ...findings.map(({ kind }) => kind),
    ]);
    assert.deepEqual(new Set(told), new Set(['test', 'problem', 'maintenance', 'backup']));
  } finally {
    await hosts.check(
      'pg01',
      `chmod -R u+w ${FOLDER}/backup && pgcm maintenance off && pgcm backup now`,
      patient,
    );
  }
});

it('it hears of a failover, and of a lost majority', async (test) => {
  await untilWell(hosts, 'app1');
  const lost = await primaryOf(hosts);
  await hosts.kill(lost);
  try {
    await hears(test, 'failover');
    await hears(test, 'problem', 'member-down');
    const { stdout } = await hosts.run('app1', 'pgcm status');
    test.diagnostic(stdout);
    await hosts.check('pg01', 'systemctl stop pgcm-etcd');
    await hears(test, 'problem', 'no-quorum');
    const rows = stdout.split('\n').reduce((sum, { length }) => sum + (Math.ceil(length / 100) || 1), 0);
    assert.ok(rows <= 24, stdout);
  } finally {
    await hosts.check('pg01', 'systemctl start --no-block pgcm-etcd');
    await hosts.start(lost);
  }
});

it('it hears of the end of each', async (test) => {
  for (const kind of ['backup', 'maintenance', 'no-quorum', 'failover']) await hears(test, 'resolved', kind);
  await untilAllAgree(hosts, 'pg03');
});
