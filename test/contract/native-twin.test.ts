import assert from 'node:assert/strict';
import { copyFileSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { eventually } from '../support/eventually.js';
import { NativeCluster } from './native-cluster.js';
import type { NativeMember } from './native-member.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

describe('a member, and a copy of its machine', () => {
  let cluster: NativeCluster;
  let original: NativeMember;
  let home: object;
  const patient = { limit: 60_000, every: 200 };
  const status = async (): Promise<string> => (await original.pgcm('status', '--json')).stdout;

  /** Every loopback address is local, so the file names one that cannot be. */
  const displace = ({ state }: NativeMember, more: object = {}): void =>
    writeFileSync(join(state, 'home.json'), JSON.stringify({ ...home, local: ['elsewhere'], ...more }));

  before(async () => {
    cluster = await NativeCluster.start(1);
    original = cluster.member('pg01');
    home = JSON.parse(readFileSync(join(original.state, 'home.json'), 'utf8')) as object;
  });
  after(() => cluster.remove());

  it('the copy does nothing for the member, and is in the status while it runs', async () => {
    const copy = cluster.add('pg01');
    mkdirSync(copy.state);
    copyFileSync(join(original.state, 'host'), join(copy.state, 'host'));
    displace(copy);
    copy.start();
    const note = `has the identity of this member, which belongs to ${original.address}`;
    await eventually(async () => (await status()).includes(note), patient);
    assert.equal((await cluster.report(original))?.state, 'primary');
    assert.deepEqual(await copy.processes(), []);
    for (const command of ['hand-over', 'repair-etcd'])
      assert.match((await copy.pgcm(command)).stderr, /cannot run pgcm .* has the files of pg01/);
    await copy.stop();
    assert.ok(!(await status()).includes(note));
  });

  it('a member that waits starts as soon as it is at home', async () => {
    await original.crash();
    displace(original, { isCopy: true });
    original.start();
    await original.logs(/has the files of pg01/);
    writeFileSync(join(original.state, 'home.json'), JSON.stringify(home));
    assert.equal(await cluster.primary(), original);
  });

  it('the status waits for a member that stalls, unless a limit is set', async () => {
    const thaw = await original.freeze();
    const waiting = status();
    const limited = await original.pgcm('status', '--json', '--health-check-timeout=2s');
    await delay(1_000);
    thaw();
    assert.match(limited.stdout, /no answer within 2s \(health-check-timeout\)/);
    assert.doesNotMatch(await waiting, /health-check-timeout/);
  });
});
