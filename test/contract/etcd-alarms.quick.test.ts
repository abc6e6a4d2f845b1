import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { etcdAlarms } from '../../src/adapters/etcd/alarms.js';
import { EtcdServers } from './etcd-server.js';
import { closeClients, connect, forever } from './etcd-support.js';

describe('the alarms of a real etcd', () => {
  let servers: EtcdServers;
  before(async () => {
    servers = await EtcdServers.start();
  });
  after(async () => {
    closeClients();
    await servers.stop();
  });

  it('are listed while they are set, and reading them changes nothing', async () => {
    const etcd = connect(servers);
    const alarms = etcdAlarms(etcd);
    assert.deepEqual(await alarms.list(forever), []);
    const request = { action: 'Activate', memberID: '1', alarm: 'Nospace' };
    await etcd.call({ service: 'Maintenance', method: 'alarm', request, what: 'raise an alarm' }, forever);
    assert.deepEqual([await alarms.list(forever), await alarms.list(forever)], [['NOSPACE'], ['NOSPACE']]);
    await servers.etcdctl(['alarm', 'disarm']);
    assert.deepEqual(await alarms.list(forever), []);
  });
});
