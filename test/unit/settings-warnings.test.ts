import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { warningsAbout } from '../../src/adapters/postgres/settings/check-effects.js';

const rule = (type: string, user: string, method: string) => ({
  ...{ line: 1, type, databases: ['all'], users: [user], address: '10.0.0.0', netmask: '255.255.255.0' },
  ...{ method, options: [], error: '' },
});
const rejectsRest = rule('host', 'app', 'reject');

function isWarned(rules: ReturnType<typeof rule>[], tls: boolean): boolean {
  const sessions = [{ role: 'app', database: 'shop', address: '10.0.0.4', tls: String(tls) }];
  return warningsAbout({}, rules, { units: [], sessions, own: [] }).length > 0;
}

describe('the warning that a rule rejects a connected role', () => {
  it('follows the first rule that applies to a session with or without TLS', () => {
    for (const tls of [true, false]) {
      assert.equal(isWarned([rule('hostssl', 'app', 'scram-sha-256'), rejectsRest], tls), !tls);
      assert.equal(isWarned([rule('hostnossl', 'app', 'scram-sha-256'), rejectsRest], tls), tls);
      assert.equal(isWarned([rule('hostnossl', 'app', 'reject')], tls), !tls);
    }
  });

  it('is given only if no earlier rule may admit the role', () => {
    assert.equal(isWarned([rule('host', '+staff', 'scram-sha-256'), rejectsRest], true), false);
    assert.equal(isWarned([rule('host', '+staff', 'reject')], true), false);
    assert.equal(isWarned([rule('host', '+staff', 'reject'), rejectsRest], true), true);
    assert.equal(isWarned([rule('host', 'other', 'scram-sha-256'), rejectsRest], true), true);
  });
});
