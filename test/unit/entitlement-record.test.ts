import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  MEMBER_NAME,
  requireRecord,
  whyOlder,
  withEntitled,
  type Entitlement,
} from '../../src/domain/replication/entitlement.js';
import { hasCode } from '../../src/domain/errors.js';
import { entitlement } from '../../src/adapters/etcd/stores/cluster/entitlement-store.js';

const record: Entitlement = {
  system: '7301234567890123456',
  counter: 42,
  primary: 'pg01',
  timeline: 5,
  claim: undefined,
  entitled: new Map([
    ['pg02', 0x5000028n],
    ['pg01', 0x3000000n],
  ]),
  highest: 6,
};

/** The record as etcd stores it. */
const line =
  '{"system":"7301234567890123456","counter":42,"primary":"pg01","timeline":5,"claimant":"","claimed":0,' +
  '"entitled":{"pg01":"0/3000000","pg02":"0/5000028"},"highest":6}';

/**
 * The entitlement record in etcd names the primary, and the members that have every acknowledged commit (`entitled`).
 * Before a promotion, a member reserves a new timeline number in the record. This reservation is called a claim.
 */
describe('the record of who may be promoted', () => {
  it('is one line without spaces, with the fields in a fixed order', () => {
    assert.equal(entitlement.serialise(record), line);
  });

  it('survives a round trip through serialise() and parse(), with or without a claim', () => {
    assert.deepEqual(entitlement.parse(Buffer.from(line), '/k'), {
      ...record,
      entitled: new Map([...record.entitled].sort()),
    });
    const claimed = { ...record, claim: { member: 'pg02', timeline: 6 } };
    const text = entitlement.serialise(claimed);
    assert.match(text, /"claimant":"pg02","claimed":6,/);
    assert.deepEqual(entitlement.parse(Buffer.from(text), '/k').claim, { member: 'pg02', timeline: 6 });
  });

  it('is refused if a value is invalid', () => {
    const wrong = [
      ['"pg01":"0/3000000"', '"pg01":"0/30000zz"'],
      ['"primary":"pg01"', '"primary":"-rf"'],
      ['"timeline":5', '"timeline":0'],
      ['"counter":42', '"counter":-1'],
      ['"system":"7301234567890123456"', '"system":7301234567890123456'],
      ['"highest":6', '"highest":"6"'],
    ] as const;
    for (const [right, other] of wrong) {
      const text = line.replace(right, other);
      assert.notEqual(text, line);
      assert.throws(
        () => entitlement.parse(Buffer.from(text), '/pgcm/entitlement'),
        (error) => hasCode(error, 'invalid-answer') && error.message.includes('/pgcm/entitlement'),
        `a record with ${other} must be refused`,
      );
    }
  });

  it('has a higher counter and no claim after the primary has updated `entitled`', () => {
    const claimed = { ...record, claim: { member: 'pg02', timeline: 6 } };
    assert.deepEqual(withEntitled(claimed, new Map([['pg01', 1n]])), {
      ...record,
      counter: 43,
      entitled: new Map([['pg01', 1n]]),
    });
  });

  it('is trusted only if neither its counter nor its highest timeline is below what a member has seen', () => {
    const why = (counter: number, timeline: number) =>
      whyOlder(record, { system: record.system, counter, timeline });
    assert.deepEqual(
      [why(42, 6), why(41, 5), whyOlder(record, undefined)],
      [undefined, undefined, undefined],
    );
    assert.match(why(43, 6) ?? '', /already seen counter 43/);
    assert.match(why(41, 7) ?? '', /already seen .* timeline 7/);
  });

  it('is trusted across a major upgrade only if it descends from the known system, and has a higher counter', () => {
    // After an upgrade and the way back, the present system is a former one too.
    const upgraded = { ...record, formerSystems: [record.system, '6'] };
    const why = (system: string, counter: number) => whyOlder(upgraded, { system, counter, timeline: 9 });
    assert.equal(why('6', 41), undefined);
    assert.match(why('6', 42) ?? '', /record of system 6/);
    assert.match(why('5', 41) ?? '', /record of system 5/);
    assert.match(why(record.system, 41) ?? '', /timeline 9/);
  });

  it('causes a conflict if it is required, but missing or damaged', () => {
    assert.throws(() => requireRecord({ kind: 'missing', revision: 0n }), {
      code: 'conflict',
      message: /no record/,
    });
    assert.throws(() => requireRecord({ kind: 'bad', why: 'not JSON', revision: 1n }), {
      code: 'conflict',
      message: 'not JSON',
    });
  });

  it('allows only member names that PostgreSQL does not truncate, and that need no escaping', () => {
    for (const name of ['a', '1.B_c-d', 'a'.repeat(63)]) assert.match(name, MEMBER_NAME);
    for (const name of ['', '*', '-a', 'a"', 'a b', 'a\n', 'a'.repeat(64)])
      assert.doesNotMatch(name, MEMBER_NAME);
  });
});
