import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { KeyValue } from '../../src/adapters/etcd/client/kv.js';
import { KeyView } from '../../src/adapters/etcd/client/view.js';
import type { Change } from '../../src/adapters/etcd/client/watch-stream.js';

const kv = (key: string, modRevision: bigint): KeyValue => ({
  key,
  value: Buffer.from(`${key}@${modRevision}`),
  createRevision: 1n,
  modRevision,
  lease: 0n,
});
const put = (key: string, revision: bigint): Change => ({ kind: 'put', kv: kv(key, revision) });
const del = (key: string, modRevision: bigint): Change => ({ kind: 'delete', key, modRevision });
/** Updates the view with the result of a read. Assumes that no watch event arrived during the read. */
const read = (view: KeyView, keys: readonly KeyValue[], revision: bigint): string =>
  view.replace(keys, revision, view.asOf);
const known = (view: KeyView): readonly string[] => view.keys.map(({ value }) => value.toString());

/** A view is a local copy of some keys in etcd. It is updated by reads and by watch events. */
describe('the view of keys in etcd', () => {
  it('reports the first read as a change, even if there are no keys', () => {
    assert.equal(read(new KeyView(), [], 7n), 'changed');
  });

  it('reports a later read as a change only if the keys in etcd have changed', () => {
    const view = new KeyView();
    read(view, [kv('a', 5n)], 7n);
    assert.equal(read(view, [kv('a', 5n)], 8n), 'same');
    assert.equal(read(view, [kv('a', 9n)], 9n), 'changed');
    assert.equal(read(view, [], 10n), 'changed');
    assert.deepEqual(known(view), []);
  });

  it('ignores the result of a read if a watch event has already delivered a newer value', () => {
    const view = new KeyView();
    read(view, [kv('a', 5n)], 7n);
    assert.ok(view.apply([put('a', 9n)]));
    assert.equal(view.replace([kv('a', 5n)], 8n, 7n), 'stale');
    assert.deepEqual(known(view), ['a@9']);
    assert.equal(read(view, [kv('a', 9n)], 9n), 'same');
  });

  it('ignores a watch event that is not newer than the last read', () => {
    const view = new KeyView();
    read(view, [kv('a', 9n)], 12n);
    assert.ok(!view.apply([put('a', 8n)]));
    assert.ok(!view.apply([del('a', 12n)]));
    assert.deepEqual(known(view), ['a@9']);
  });

  it('does not let a stale read bring back a deleted key', () => {
    const view = new KeyView();
    read(view, [kv('a', 5n)], 7n);
    assert.ok(view.apply([del('a', 9n)]));
    assert.equal(view.replace([kv('a', 5n)], 8n, 7n), 'stale');
    assert.ok(!view.apply([put('a', 6n)]));
    assert.deepEqual(known(view), []);
    assert.ok(view.apply([put('a', 10n)]));
    assert.deepEqual(known(view), ['a@10']);
  });

  it('applies all changes of a transaction, although they have the same revision', () => {
    const view = new KeyView();
    read(view, [kv('a', 5n)], 7n);
    assert.ok(view.apply([put('b', 8n), del('a', 8n), put('c', 8n)]));
    assert.deepEqual(known(view), ['b@8', 'c@8']);
    assert.equal(view.asOf, 8n);
  });

  // If a linearizable read returns an older revision than an earlier read, etcd was restored from a backup.
  it('notices a restore and replaces its keys if the etcd revision goes backwards', () => {
    const view = new KeyView();
    read(view, [kv('a', 900n), kv('b', 995n)], 1_000n);
    assert.equal(read(view, [kv('a', 900n)], 990n), 'restored');
    assert.deepEqual(known(view), ['a@900']);
    assert.equal(view.asOf, 990n);
    assert.ok(view.apply([put('a', 991n)]));
    assert.equal(read(view, [kv('a', 991n)], 991n), 'same');
  });

  it('notices a restore even if later writes have raised the etcd revision above its old value', () => {
    const older = new KeyView();
    read(older, [kv('a', 995n)], 1_000n);
    assert.equal(read(older, [kv('a', 900n)], 1_010n), 'restored');

    const sameRevision = new KeyView();
    read(sameRevision, [kv('a', 995n)], 1_000n);
    const other = { ...kv('a', 995n), value: Buffer.from('written again') };
    assert.equal(read(sameRevision, [other], 1_010n), 'restored');

    const backAgain = new KeyView();
    read(backAgain, [], 1_000n);
    assert.equal(read(backAgain, [kv('a', 900n)], 1_010n), 'restored');
  });

  it('notices a restore if the revision of a read is lower than the revision of an earlier write', () => {
    const view = new KeyView();
    read(view, [kv('a', 5n)], 7n);
    assert.equal(view.replace([kv('a', 5n)], 8n, 7n, 8n), 'same');
    assert.equal(view.replace([kv('a', 5n)], 8n, 8n, 9n), 'restored');
  });

  it('does not report a restore when a key is deleted during a read', () => {
    const view = new KeyView();
    read(view, [kv('a', 5n)], 7n);
    view.apply([del('a', 8n)]);
    assert.equal(view.replace([kv('a', 5n)], 7n, 7n), 'stale');
    assert.equal(view.replace([kv('b', 9n)], 9n, 7n), 'changed');
  });
});
