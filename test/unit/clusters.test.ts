import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { summarise, type ClusterSummary } from '../../src/checks/summary.js';
import { externalEtcd } from '../../src/cli/setup/setup.js';
import type { Loaded } from '../../src/config/load.js';
import type { OptionName } from '../../src/config/options.js';
import { showConfig } from '../../src/config/show.js';
import { parseAddress } from '../../src/domain/address.js';
import type { MemberReport } from '../../src/domain/cluster/coordination.js';
import { proxyOf } from '../fakes/proxies.js';
import { load as loadGiven } from '../support/config.js';
import type { Facts } from '../../src/checks/observe.js';
import { uncoded } from '../../src/domain/problems/problem.js';

describe('the option cluster', () => {
  const load = (flags: Partial<Record<OptionName, string>>, toml = ''): Promise<Loaded> =>
    loadGiven({ command: 'init', flags, toml });
  const namespace = async (...args: Parameters<typeof load>): Promise<string> =>
    (await load(...args)).config['etcd-namespace'];

  it('stands for a namespace, and the stronger source wins', async () => {
    assert.equal(await namespace({ cluster: 'shop' }), '/pgcm-clusters/shop');
    assert.equal(await namespace({ cluster: 'shop' }, 'etcd-namespace = "/a"'), '/pgcm-clusters/shop');
    assert.equal(await namespace({ 'etcd-namespace': '/a' }, 'cluster = "shop"'), '/a');
    await assert.rejects(load({ cluster: 'shop', 'etcd-namespace': '/a' }), /both set/);
  });

  it('survives pgcm show-config', async () => {
    assert.equal(await namespace({}, showConfig(await load({ cluster: 'shop' }))), '/pgcm-clusters/shop');
  });

  it('refuses a name whose keys could lie among those of another cluster', async () => {
    for (const cluster of ['shop/pgcm', '..', 'Shop', '-a', 'a'.repeat(64)])
      await assert.rejects(load({ cluster }), /--cluster: .* is not a name/);
  });

  it("is written into the host's configuration as a namespace, and needs the administrator's etcd", async () => {
    const { config } = await load({ cluster: 'shop', 'etcd-endpoints': 'http://10.0.0.1:2379' });
    assert.equal(externalEtcd(config)?.settings['etcd-namespace'], '/pgcm-clusters/shop');
    const alone = await load({ cluster: 'shop' });
    assert.throws(() => externalEtcd(alone.config), /Add --etcd-endpoints/);
  });
});

type StoredFacts = {
  readonly [K in 'topology' | 'entitlement' | 'coordination' | 'proxies' | 'seen']: Extract<
    Facts[K],
    { kind: 'answer' }
  >['value'];
};

function summaryOf(stored: StoredFacts): ClusterSummary {
  const unasked = ['route', 'history', 'lock', 'request', 'voters', 'alarms'].map((key) => [
    key,
    { kind: 'not-asked' },
  ]);
  const answers = Object.entries(stored).map(([key, value]) => [key, { kind: 'answer', value }]);
  return summarise({ nodes: [], ...Object.fromEntries([...unasked, ...answers]) } as Facts, 0);
}

describe('the summary of a cluster', () => {
  const names = ['pg01', 'pg02'];
  const address = parseAddress('10.0.0.1');
  const reportOf = (name: string): MemberReport => ({
    ...{ name, state: '', primaryOf: name === 'pg01' ? 1 : 0, streams: name !== 'pg01' },
    ...{ record: 1, position: 0n, asks: 0, answers: 0, doing: '' },
  });
  const record = { system: '7', counter: 1, primary: 'pg01', timeline: 1, claim: undefined, highest: 1 };
  const healthy: StoredFacts = {
    topology: {
      ...{ systemIdentifier: '7', timeline: 1, primary: { state: 'up', name: 'pg01', since: '' } },
      members: names.map((name) => ({
        name,
        address,
        role: 'unknown',
        syncState: 'unknown',
        lag: 0,
        up: true,
      })),
    },
    entitlement: {
      ...{ kind: 'record', revision: 1n },
      record: { ...record, entitled: new Map(names.map((name) => [name, 1n])) },
    },
    coordination: {
      members: names.map((name) => ({ name, host: name, address, port: 5432, api: '' })),
      ...{ reports: names.map(reportOf), maintenance: false },
    },
    proxies: { proxies: [proxyOf('app1')], problems: [] },
    seen: [{ id: 'app1', host: 'app1', since: '' }],
  };
  function problems(change: Partial<StoredFacts['coordination']>, more: Partial<StoredFacts> = {}): string {
    const { causes } = summaryOf({
      ...healthy,
      coordination: { ...healthy.coordination, ...change },
      ...more,
    }).verdict;
    const all = causes.flatMap((cause) => [cause, ...cause.consequences].flatMap((alike) => alike.all));
    return all
      .flatMap(({ kind, hosts, level }) => (level === 'note' ? [] : [kind, ...hosts].join(' ')))
      .join('; ');
  }

  it('has no problem if a standby could take over', () => {
    const { verdict, ...summary } = summaryOf(healthy);
    assert.equal(verdict.level, 'well');
    assert.deepEqual(summary, {
      ...{ primary: 'pg01', members: 2, working: 2, successors: ['pg02'] },
      ...{ proxies: 1, clientsWaiting: 0, problems: [] },
    });
  });

  it('does not trust the topology that dead hosts have left', () => {
    assert.equal(
      problems({ reports: [] }),
      'no-primary; no-sync-standby; member-down pg01; member-down pg02',
    );
  });

  it('names what prevents a failover, and the proxies in trouble', () => {
    const unfit = [reportOf('pg01'), { ...reportOf('pg02'), unfit: uncoded('a full disk') }];
    assert.equal(problems({ reports: unfit }), 'no-sync-standby');
    const failed = [reportOf('pg01'), { ...reportOf('pg02'), rehearsal: { failures: 1, unreached: [] } }];
    assert.equal(problems({ reports: failed }), 'unfit pg02');
    const unserved = [{ ...reportOf('pg01'), unserved: uncoded('its disk hangs') }, reportOf('pg02')];
    assert.equal(problems({ reports: unserved }), 'cannot-serve pg01');
    assert.equal(problems({ maintenance: true }), 'maintenance');
    assert.equal(problems({}, { proxies: { proxies: [], problems: [] } }), 'vanished-proxy app1');
  });

  it('uses the topology if another cluster manager runs PostgreSQL', () => {
    assert.equal(
      problems({ members: [], reports: [] }, { entitlement: { kind: 'missing', revision: 0n } }),
      '',
    );
  });
});
