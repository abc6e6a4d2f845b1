import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { parseAddress } from '../../src/domain/address.js';
import type { ClusterView } from '../../src/domain/cluster/cluster.js';
import type { Entitlement } from '../../src/domain/replication/entitlement.js';
import type { Member } from '../../src/member/member.js';
import { OwnPromotion } from '../../src/member/observe/own-promotion.js';
import { News } from '../../src/member/parts/common.js';
import { NativeControl } from '../../src/member/view/native-control.js';
import { sleep } from '../../src/util/time/deadline.js';
import { Latest } from '../../src/util/tasks/latest.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

/** pg02 is promoted from timeline 1 to 2, while its report in etcd still shows a standby. */
function promoted() {
  const stop = new AbortController();
  const [news, changed, promotion] = [new News(), new Latest(0), new OwnPromotion()];
  const names = ['pg01', 'pg02'];
  const shared = {
    isComplete: true,
    trusted: { primary: 'pg01', timeline: 1, entitled: new Map() } as unknown as Entitlement,
    coordination: {
      members: names.map((name, at) => ({ name, address: parseAddress(`10.0.0.${at + 1}`) })),
      reports: [{ name: 'pg02', state: 'standby', primaryOf: 0 }],
    },
  };
  const observing = { promotion, observer: { isSure: true }, host: { silence: 500 } };
  const member = { options: { self: { name: 'pg02' } }, shared, news, changed, observing };
  let view: ClusterView | undefined;
  const following = new NativeControl(member as unknown as Member).follow((attempt) => {
    if (attempt.kind === 'seen') ({ view } = attempt);
  }, stop.signal);
  const primaryAfter = async (ms: number) => {
    await sleep(ms, stop.signal);
    return view?.topology.primary.kind === 'one' ? view.topology.primary.name : undefined;
  };
  const write = (change: Partial<Entitlement>) => {
    shared.trusted = { ...shared.trusted, ...change };
    changed.set(changed.value + 1);
    news.written.tell({ kind: 'record', record: shared.trusted, revision: 1n });
  };
  write({ claim: { member: 'pg02', timeline: 2 } });
  promotion.note(2);
  return {
    promotion,
    primaryAfter,
    confirm: () => write({ primary: 'pg02', timeline: 2, claim: undefined }),
    async end() {
      stop.abort();
      await following;
    },
  };
}

describe("a native member's view of its own promotion", () => {
  it('names it as the primary the moment that the record confirms it, and no earlier', async (t) => {
    const own = promoted();
    t.after(() => own.end());
    assert.equal(await own.primaryAfter(2_000), undefined);
    own.confirm();
    assert.equal(await own.primaryAfter(1), 'pg02');
    own.promotion.seePrimaryOf(2);
    assert.equal(await own.primaryAfter(2_000), 'pg02');
  });

  for (const [when, happen] of [
    ['PostgreSQL has stopped', (promotion: OwnPromotion) => promotion.seePrimaryOf(0)],
    [
      'the report has shown the promotion',
      (promotion: OwnPromotion) => promotion.seeReport({ primaryOf: 2 }),
    ],
  ] as const) {
    it(`follows the report again once ${when}`, async (t) => {
      const own = promoted();
      t.after(() => own.end());
      own.confirm();
      assert.equal(await own.primaryAfter(1), 'pg02');
      happen(own.promotion);
      assert.equal(await own.primaryAfter(2_000), undefined);
    });
  }
});
