import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { appAnswer } from '../../src/setup/join/join-protocol.js';
import { askToJoin } from '../../src/setup/join/join.js';
import { JoinSite } from './join-site.js';
import { LoopbackHost } from './loopback-host.js';

/** No other test uses this address, because the port of the join service is fixed. */
const via = '127.78.9.1';

describe('joining a cluster that shares its etcd', () => {
  const host = new LoopbackHost('app1', '127.0.0.1');
  let site: JoinSite;
  before(async () => {
    site = await JoinSite.start(via, true, '/pgcm-clusters/shop');
  });
  after(() => Promise.all([site.stop(), host.remove()]));

  it('is refused with the name of another cluster or with none, and then works with the same token', async () => {
    const token = await site.newToken('app');
    const join = (namespace: string): Promise<unknown> => {
      const externalEtcd = {
        namespace,
        settings: {},
        open: () => assert.fail('the host must not use etcd yet'),
      };
      return askToJoin({ ...host.options, via, token, externalEtcd }, { kind: 'app' }, appAnswer);
    };
    await assert.rejects(
      join(''),
      /belongs to the cluster shop, .* without a name\. Run it again with --cluster shop/,
    );
    await assert.rejects(join('/pgcm-clusters/shop2'), /names the cluster shop2/);
    await join('/pgcm-clusters/shop');
  });
});
