import assert from 'node:assert/strict';
import { after, afterEach, before, describe, it } from 'node:test';
import { compact, defragment, disarm, readAlarms } from '../../src/adapters/etcd/alarms.js';
import { EtcdAdmin } from '../../src/adapters/etcd/admin.js';
import type { Replacements } from '../../src/adapters/etcd/client/replaced.js';
import { eventually, stays } from '../support/eventually.js';
import { EtcdServers } from './etcd-server.js';
import { closeClients, connect, Follow, forever, routesOf } from './etcd-support.js';

/** The value of the key is the ID of the replaced cluster. */
function replacements(...ids: string[]): Replacements {
  return { key: '/notice', replaced: () => ids, learn: (id) => Promise.resolve(void ids.push(id)) };
}

describe('a client of an etcd that has been replaced', () => {
  let [old, next] = [] as unknown as [EtcdServers, EtcdServers];
  let oldId = '';
  const both = () => ({ endpoints: [...old.endpoints, ...next.endpoints] });
  before(async () => {
    [old, next] = await Promise.all([EtcdServers.start(), EtcdServers.start()]);
    oldId = await new EtcdAdmin(connect(old)).clusterId(forever);
    for (let i = 0; i < 9; i += 1) await connect(old).put('/master', '10.0.0.1', forever);
    await connect(next).put('/notice', oldId, forever);
    await connect(next).put('/master', '10.0.0.3', forever);
  });
  afterEach(closeClients);
  after(() => Promise.all([old.stop(), next.stop()]));

  it('learns of that before it uses an answer of the new one', async () => {
    const known = replacements();
    await connect(next, { replacements: known }).get('/master', forever);
    assert.deepEqual(known.replaced(), [oldId]);
  });

  it('neither reads nor writes there, even if no other member answers', async () => {
    await connect(both(), { replacements: replacements(oldId) }).put('/written', 'x', forever);
    const alone = connect(old, { replacements: replacements(oldId) });
    await assert.rejects(alone.get('/master', forever), /pgcm recover has replaced/);
    await assert.rejects(alone.put('/written', 'x', forever), /pgcm recover has replaced/);
    assert.deepEqual([await old.get('/written'), String(await next.get('/written'))], [undefined, 'x']);
  });

  it('moves its watches to the new one, although the old one works', async () => {
    const etcd = connect(old, { replacements: replacements() });
    const follow = new Follow(routesOf(etcd));
    await eventually(() => follow.address === '10.0.0.1');
    const [url = ''] = next.endpoints;
    assert.equal(await etcd.meet(url, 2_000, forever), true);
    etcd.moveTo(url, '/notice');
    await eventually(() => follow.address === '10.0.0.3');
    await connect(old).put('/master', '10.0.0.2', forever);
    await stays(() => follow.address === '10.0.0.3', 300);
    await follow.stop();
  });

  it('can be freed of the alarm NOSPACE', async () => {
    const etcd = connect(old);
    const request = { action: 'Activate', memberID: '1', alarm: 'Nospace' };
    await etcd.call({ service: 'Maintenance', method: 'alarm', request, what: 'raise an alarm' }, forever);
    await assert.rejects(etcd.put('/k', 'x', forever), /pgcm repair-etcd/);
    for (let i = 0; i < 2; i += 1) await compact(etcd, forever);
    await defragment(etcd, forever);
    for (const alarm of await readAlarms(etcd, forever)) await disarm(etcd, alarm, forever);
    await etcd.put('/k', 'x', forever);
    await assert.rejects(old.etcdctl(['get', '--rev=2', '/master']), /compacted/);
  });
});
