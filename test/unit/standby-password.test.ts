import assert from 'node:assert/strict';
import { it } from 'node:test';
import { passwordsIn } from '../../src/adapters/postgres/roles/standby-role.js';

it('a password file gives each password that the role could use for replication', () => {
  const lines = [
    '#*:*:*:replicator:old',
    '*:*:*:app:other',
    '*:*:shop:replicator:other',
    'a:5432:replication:replicator:x\\:y\\\\',
  ];
  assert.deepEqual(passwordsIn(lines.join('\r\n'), 'replicator'), ['x:y\\']);
  assert.deepEqual(passwordsIn('a:*:*:*:one\nb:*:*:*:one\nc:*:*:*:two\n', 'replicator'), ['one', 'two']);
});
