import assert from 'node:assert/strict';
import { after, afterEach, before, describe, it } from 'node:test';
import { PostgresConfigurator } from '../../src/adapters/postgres/settings/configurator.js';
import type { Member } from './server-member.js';
import { hasStreamingStandby, Members } from './server-members.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();
const never = new AbortController().signal;

describe('a promotion that lowers the limits', () => {
  let members: Members;
  before(async () => (members = await Members.prepare()));
  afterEach(() => members.removeAll());
  after(() => members.remove());

  /** Runs `work` on a primary, hands over to a standby with these settings, and returns the new primary. */
  async function handOver(settings: string, work: (primary: Member) => Promise<unknown>): Promise<Member> {
    const one = await members.add('pg01');
    one.member.configure('max_prepared_transactions = 5');
    await one.server.start(undefined, never);
    await one.server.promote(2, never);
    await one.member.removeBarrier();
    await one.member.ask(`SELECT pg_create_physical_replication_slot('pg02', true)`);
    const two = await members.add('pg02', one.member);
    two.member.configure(settings);
    await two.server.start(one.member.upstream, never);
    await hasStreamingStandby(one.member);
    await work(one.member);
    await one.server.stop('fast', never);
    await two.server.promote(3, never, 1_000, true);
    return two.member;
  }

  const state = `SELECT current_setting('max_prepared_transactions') || ' ' || count(*) FROM pg_prepared_xacts`;

  it('lowers them if no transaction is prepared', async () => {
    const next = await handOver('max_prepared_transactions = 0', (primary) =>
      primary.ask('CREATE TABLE t ()'),
    );
    assert.equal(await next.ask(state), '0 0');
  });

  it('keeps them if a prepared transaction would end the start', async () => {
    const next = await handOver('max_prepared_transactions = 0', async (primary) => {
      await primary.ask(`BEGIN; CREATE TABLE t (); PREPARE TRANSACTION 'open'`);
      const wanted = { revision: 1, settings: { max_prepared_transactions: '0' }, hba: [] };
      await assert.rejects(
        new PostgresConfigurator(primary.options).check(wanted, [], never),
        /prepared transactions: 1/,
      );
    });
    assert.equal(await next.ask(state), '5 1');
    assert.match(JSON.stringify(members.log.lines), /keeps the higher limits/);
  });

  it('lowers them as far as the prepared transactions fit', async () => {
    const next = await handOver('max_prepared_transactions = 1', (primary) =>
      primary.ask(`BEGIN; CREATE TABLE t (); PREPARE TRANSACTION 'open'`),
    );
    assert.equal(await next.ask(state), '1 1');
  });

  it('keeps them if the locks of a prepared transaction would not fit', async () => {
    const next = await handOver('max_locks_per_transaction = 10\nmax_connections = 10', (primary) =>
      primary.ask(
        `BEGIN; SELECT pg_advisory_xact_lock(generate_series(1, 5000)); PREPARE TRANSACTION 'open'`,
      ),
    );
    assert.equal(await next.ask('SHOW max_locks_per_transaction'), '64');
  });
});
