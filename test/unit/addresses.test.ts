import assert from 'node:assert/strict';
import { beforeEach, describe, it } from 'node:test';
import { parseAddress, type Address } from '../../src/domain/address.js';
import { describeError, PgcmError } from '../../src/domain/errors.js';
import { Addresses } from '../../src/managers/addresses.js';
import { eventually } from '../support/eventually.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

describe('the addresses of the members', () => {
  const never = new AbortController().signal;
  let answers: Map<string, Address>;
  let asked: number;
  let addresses: Addresses;

  beforeEach(() => {
    asked = 0;
    answers = new Map([
      ['pg01', parseAddress('10.77.0.11')],
      ['pg02', parseAddress('10.77.0.12')],
    ]);
    const read = (member: string): Promise<Address> => {
      asked += 1;
      const address = answers.get(member);
      return address === undefined
        ? Promise.reject(new PgcmError('timed-out', 'corosync-cfgtool did not exit within 500ms'))
        : Promise.resolve(address);
    };
    addresses = new Addresses(read, 0);
  });

  const of = async (member: string): Promise<string> => {
    const found = (await addresses.of([member], never)).get(member);
    return found instanceof PgcmError ? describeError(found) : String(found);
  };

  it('a cached address is kept if the cluster manager does not answer in time', async () => {
    await addresses.refresh(['pg01', 'pg02'], never);
    answers.delete('pg02');
    await addresses.refresh(['pg01', 'pg02'], never);
    assert.equal(await of('pg02'), '10.77.0.12');
  });

  it('a new address replaces the old one', async () => {
    await addresses.refresh(['pg02'], never);
    answers.set('pg02', parseAddress('10.77.0.22'));
    await addresses.refresh(['pg02'], never);
    assert.equal(await of('pg02'), '10.77.0.22');
  });

  it('a member that left the cluster is forgotten', async () => {
    await addresses.refresh(['pg01', 'pg02'], never);
    await addresses.refresh(['pg01'], never);
    answers.delete('pg02');
    assert.match(await of('pg02'), /did not exit/);
  });

  it('reports the error if the lookup of an uncached address fails', async () => {
    answers.delete('pg02');
    assert.match(await of('pg02'), /did not exit within 500ms/);
  });

  it('caches addresses, and waits 1 s before retrying a failed lookup', async () => {
    answers.delete('pg02');
    await addresses.of(['pg01', 'pg02'], never);
    await addresses.of(['pg01', 'pg02'], never);
    assert.equal(asked, 2);
    answers.set('pg02', parseAddress('10.77.0.12'));
    await eventually(async () => (await of('pg02')) === '10.77.0.12');
  });
});
