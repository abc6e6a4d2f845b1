import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { clusterList } from '../../src/cli/status/clusters.js';
import { parseAddress } from '../../src/domain/address.js';
import { namespaceOf } from '../../src/domain/cluster/cluster-name.js';
import { EtcdAdmin } from '../../src/adapters/etcd/admin.js';
import { findNamespaces } from '../../src/adapters/etcd/stores/namespaces.js';
import { requireOwnKeys } from '../../src/setup/join/shared-etcd.js';
import { FakeLog } from '../fakes/log.js';
import { eventually } from '../support/eventually.js';
import { closeClients, connect, forever } from './etcd-support.js';
import { NativeCluster } from './native-cluster.js';
import { NativeMember } from './native-member.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

type Pair = readonly [NativeMember, NativeMember];

type ClusterList = ReturnType<typeof clusterList.parse>;

describe('two clusters in one etcd, with similar names and the same names of members', () => {
  let site: NativeCluster;
  let shop: Pair;
  let shop2: Pair;

  async function create(cluster: string): Promise<Pair> {
    const add = (name: string): NativeMember =>
      site.addAs((place) => new NativeMember({ ...place, settings: { cluster } }), name);
    const pair = [add('pg01'), add('pg02')] as const;
    const { status, stderr } = await pair[0].pgcm('create');
    assert.equal(status, 0, stderr);
    for (const member of pair) member.start();
    return pair;
  }

  async function listed(is: (list: ClusterList) => boolean, what: string): Promise<number> {
    let last = { status: -1, stdout: '' };
    const holds = async (): Promise<boolean> => {
      last = await shop[0].pgcm('status', '--all', '--json');
      return is(clusterList.parse(Buffer.from(last.stdout), 'stdout'));
    };
    await eventually(holds, { limit: 120_000, every: 200, what }).catch((error: unknown) =>
      assert.fail(`${String(error)}\n${last.stdout}\n${site.story()}`),
    );
    return last.status;
  }

  /** Each key of a cluster that only an action of pgcm changes, with its revision. */
  async function decisionsOf(cluster: string): Promise<readonly string[]> {
    const { kvs } = await connect(site.etcd, { namespace: namespaceOf(cluster) }).getPrefix('/', forever);
    return kvs
      .filter(({ key }) => !/\/(reports|nodes|journal)\/|topology/.test(key))
      .map(({ key, modRevision }) => `${key} ${modRevision}`);
  }

  before(async () => {
    site = await NativeCluster.prepare();
    [shop, shop2] = [await create('shop'), await create('shop2')];
  });
  after(async () => {
    closeClients();
    await site.remove();
  });

  it('are both listed by pgcm status --all, and write no key outside their own', async () => {
    const areWell = ({ clusters }: ClusterList): boolean =>
      clusters.length === 2 && clusters.every(({ problems }) => problems.length === 0);
    assert.equal(await listed(areWell, 'both clusters are well'), 0);
    const { stdout } = await shop2[1].pgcm('status', '--all');
    assert.match(stdout, /^shop +pg01 +2 of 2 +pg02 .*\nshop2 +pg01 +2 of 2 +pg02 /m);
    const { kvs } = await connect(site.etcd).getPrefix('', forever);
    assert.deepEqual(
      new Set(kvs.map(({ key }) => /^\/pgcm-clusters\/(\w+)\//.exec(key)?.[1])),
      new Set(['shop', 'shop2']),
    );
  });

  it('pgcm init may use the name of a cluster only on a member of it', async () => {
    const check = (cluster: string, { name, address }: NativeMember): Promise<void> => {
      const namespace = namespaceOf(cluster);
      const given = { host: { name, address: parseAddress(address) }, log: new FakeLog(), signal: forever };
      return requireOwnKeys(connect(site.etcd, { namespace }), namespace, given);
    };
    await assert.rejects(
      check('shop', shop2[0]),
      /pg01 cannot create the cluster shop: .*already has it.*--cluster NAME/,
    );
    await check('shop', shop[0]);
    await check('sho', shop2[0]);
  });

  it('maintenance, a setting and a failover in one of them change nothing in the other', async () => {
    const before = await decisionsOf('shop2');
    const succeeds = async (...args: readonly string[]): Promise<void> => {
      const { status, stdout, stderr } = await shop[0].pgcm(...args);
      assert.equal(status, 0, stdout + stderr);
    };
    await succeeds('maintenance', 'on');
    assert.match((await shop2[0].pgcm('maintenance')).stdout, /\boff\b/);
    await succeeds('maintenance', 'off');
    await succeeds('config', 'set', 'work_mem=17MB');
    assert.equal(await shop[1].ask('SHOW work_mem'), '17MB');

    await shop[0].crash();
    const hasMoved = ({ clusters: [first, second] }: ClusterList): boolean =>
      first?.summary?.primary === 'pg02' && second?.problems.length === 0;
    assert.equal(await listed(hasMoved, 'only shop has a new primary'), 1);

    assert.deepEqual(await decisionsOf('shop2'), before);
    assert.deepEqual(await Promise.all(shop2.map((member) => member.role())), ['primary', 'standby']);
    assert.equal(await shop2[1].ask('SHOW work_mem'), '4MB');
    assert.doesNotMatch((await shop2[0].pgcm('history')).stdout, /failover|work_mem/);
  });

  it('a cluster with damaged keys, or with a namespace of its own, is listed beside the others', async () => {
    await connect(site.etcd, { namespace: 'by hand\x1b' }).put('/pgcm/topology', 'nonsense', forever);
    const { stdout } = await shop2[0].pgcm('status', '--all');
    assert.match(stdout, /^shop2 +pg01 .* none\n"by hand\\u001b" +\? /m);
    assert.match(stdout, /is not a valid .*\n {4}Next: run on a host of/);
  });

  it('an etcd user without the right to all keys is told that the list may be incomplete', async () => {
    const admin = new EtcdAdmin(connect(site.etcd));
    for (const user of ['root', 'narrow']) await site.etcd.etcdctl(['user', 'add', `${user}:secret`]);
    await site.etcd.etcdctl(['user', 'grant-role', 'root', 'root']);
    await admin.enableAuthentication(forever);
    const narrow = connect(site.etcd, { auth: { user: 'narrow', password: 'secret' } });
    assert.deepEqual(await findNamespaces(narrow, '/own', forever), { found: ['/own'], isComplete: false });
  });
});
