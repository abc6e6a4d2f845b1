import assert from 'node:assert/strict';
import { it } from 'node:test';
import { memberName } from '../../src/daemons/supervise/this-member.js';

it('member-name defaults to the short host name, or to the full name if cluster-members lists the full name', () => {
  const name = (members: readonly string[], given = ''): string =>
    memberName({ 'member-name': given, 'cluster-members': members }, 'pg01.example.com');
  assert.equal(name([]), 'pg01');
  assert.equal(name(['pg01=10.0.0.1', 'pg02=10.0.0.2']), 'pg01');
  assert.equal(name(['pg01.example.com=10.0.0.1']), 'pg01.example.com');
  assert.equal(name(['pg01.example.com=10.0.0.1'], 'db1'), 'db1');
});
