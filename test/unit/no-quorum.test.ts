import assert from 'node:assert/strict';
import { it } from 'node:test';
import { causesOf } from '../../src/domain/checks/causes.js';
import { withoutEtcd } from '../../src/member/view/obstacles.js';

it('a lost majority is one message, although each member knows etcd in another order', () => {
  const urls = ['https://10.0.0.1:2379', 'https://10.0.0.2:2379'];
  assert.equal(causesOf([withoutEtcd(urls), withoutEtcd(urls.toReversed())]).length, 1);
});
