import assert from 'node:assert/strict';
import { it } from 'node:test';
import { withoutEtcd } from '../../src/member/view/obstacles.js';

it('all members report a lost majority alike, although each knows etcd in another order', () => {
  const urls = ['https://10.0.0.1:2379', 'https://10.0.0.2:2379'];
  assert.deepEqual(withoutEtcd(urls), withoutEtcd(urls.toReversed()));
});
