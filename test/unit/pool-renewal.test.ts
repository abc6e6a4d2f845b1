import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseAddress } from '../../src/domain/address.js';
import { RollbackSurges, type KnownPool, type PoolRenewer } from '../../src/domain/routing/renewal.js';
import { PoolRenewal } from '../../src/proxy/pools/pool-renewal.js';
import { FakeLog } from '../fakes/log.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

const POOLS: readonly KnownPool[] = [
  { name: 'shop', database: 'shop', user: 'app', isPooled: true },
  { name: 'shop_ro', database: 'shop', user: 'reader', isPooled: true },
  { name: 'blog', database: 'blog', user: 'writer', isPooled: false },
];

const marked = (...names: string[]): Map<string, string> => new Map(names.map((name) => [name, '1']));

class Site {
  readonly marks = {
    cluster: '1',
    databases: marked('shop', 'blog'),
    roles: marked('app', 'reader', 'writer'),
  };
  primary = '10.0.0.1';
  rollbacks = 0;
  state: 'well' | 'paused' | 'busy' | 'down' = 'well';
  #renewed: string[] = [];
  readonly #renewal: PoolRenewal;

  constructor(isForReaders = false) {
    const renewer: PoolRenewer = {
      known: () => (this.state === 'down' ? Promise.reject(new Error('down')) : Promise.resolve(POOLS)),
      preparing: () => Promise.resolve(POOLS.slice(0, 1)),
      renew: (names) => Promise.resolve(this.state === 'busy' ? [] : (this.#renewed = [...names])),
    };
    const bouncer = { name: 'bouncer', renewer };
    const digest = (): string =>
      JSON.stringify([this.marks.cluster, ...this.marks.databases, ...this.marks.roles]);
    this.#renewal = new PoolRenewal({
      source: {
        glance: () => Promise.resolve({ digest: digest(), rollbacks: new Map([['shop', this.rollbacks]]) }),
        marks: () => Promise.resolve(structuredClone(this.marks)),
      },
      primary: () => parseAddress(this.primary),
      bouncers: [bouncer],
      readers: isForReaders ? bouncer : undefined,
      mustWait: () => this.state === 'paused',
      log: new FakeLog(),
    });
  }

  /** @returns the databases that were renewed */
  async round(): Promise<string> {
    this.#renewed = [];
    await this.#renewal.look(new AbortController().signal);
    return this.#renewed.join();
  }
}

async function started(isForReaders = false): Promise<Site> {
  const site = new Site(isForReaders);
  assert.equal(await site.round(), 'shop,shop_ro,blog', 'anything may have changed while no proxy ran');
  assert.equal(await site.round(), '');
  return site;
}

describe('the renewal of the pools', () => {
  it('takes only the pools that a change concerns, once', async () => {
    const site = await started();
    const { marks } = site;
    for (const [change, renewed] of [
      [() => (marks.cluster = '2'), 'shop,shop_ro,blog'],
      [() => marks.databases.set('shop', '2'), 'shop,shop_ro'],
      [() => marks.databases.delete('blog'), 'blog'],
      [() => marks.databases.set('blog', '3'), 'blog'],
      [() => marks.roles.set('reader', '2'), 'shop_ro'],
      [() => marks.roles.set('lease', '1'), ''],
      [() => marks.roles.delete('app'), ''],
      [() => marks.roles.set('app', '2'), 'shop'],
      [() => (site.rollbacks += 1), 'shop'],
      [() => Object.assign(site, { primary: '10.0.0.2', rollbacks: 900 }), ''],
    ] as const) {
      change();
      assert.deepEqual([await site.round(), await site.round()], [renewed, ''], String(change));
    }
  });

  for (const state of ['paused', 'busy', 'down'] as const) {
    it(`catches up on a PgBouncer that was ${state}`, async () => {
      const site = await started();
      site.state = state;
      site.marks.roles.set('app', '2');
      assert.equal(await site.round(), '');
      site.state = 'well';
      assert.equal(await site.round(), 'shop');
    });
  }

  it("renews the readers' pools again when the standbys have the change", async () => {
    const site = await started(true);
    await sleep(5_000);
    assert.deepEqual([await site.round(), await site.round()], ['shop,shop_ro,blog', '']);
  });
});

it('rollbacks that are usual for a database renew it only at first, and a surge does so again', () => {
  const surges = new RollbackSurges();
  let total = 0;
  const after = (count: number): number => surges.among(new Map([['shop', (total += count)]])).size;
  assert.equal(after(1_000), 0);
  const rounds = Array.from({ length: 300 }, (_, at) => after(at % 5 === 0 ? 3 : 0));
  assert.equal(rounds.filter(Boolean).length, 4);
  assert.deepEqual([after(6), after(7)], [0, 1]);
});
