import assert from 'node:assert/strict';
import { after, afterEach, before, beforeEach, describe, it } from 'node:test';
import { inspect } from 'node:util';
import { hasCode } from '../../src/domain/errors.js';
import type { Comparison } from '../../src/domain/server.js';
import { compare } from '../../src/adapters/postgres/data/compare.js';
import { rewind } from '../../src/adapters/postgres/data/rewind.js';
import { makeStandby } from '../../src/adapters/postgres/settings/settings.js';
import { unfinishedWork } from '../../src/adapters/postgres/data/state-files.js';
import type { Member } from './server-member.js';
import { diverge, disconnect, hasStreamingStandby, Members, startAsStandbyOf } from './server-members.js';
import { becomeServerUser } from './server-process.js';
import { mayReplace } from '../support/permits.js';

becomeServerUser();
const never = new AbortController().signal;

describe('whether a standby can stream from the primary', () => {
  let members: Members;
  let old: Member;
  let next: Member;
  before(async () => {
    members = await Members.prepare();
  });
  after(() => members.remove());
  beforeEach(async () => {
    ({ old, next } = await members.startPair());
  });
  afterEach(() => members.removeAll());

  /** Asserts that the standby needs a rewind or a new copy before it can stream from the primary. */
  const differs = (comparison: Comparison, why: RegExp): void => {
    assert.ok(comparison.kind === 'differs', inspect(comparison));
    assert.match(comparison.why, why);
  };

  it('a former primary can stream if all of its WAL reached the new primary', async () => {
    assert.deepEqual(await compare(next.options, old.upstream, never), { kind: 'fits' });
    await old.end('SIGQUIT');
    assert.equal((await compare(next.options, old.upstream, never)).kind, 'unknown');
    await next.promote();
    await next.ask(`SELECT pg_create_physical_replication_slot('pg01', true)`);
    await startAsStandbyOf(next, old);
    assert.deepEqual(await compare(old.options, next.upstream, never), { kind: 'fits' });
    await hasStreamingStandby(next);
    assert.deepEqual(await compare(old.options, next.upstream, never), { kind: 'fits' });
  });

  it('a former primary cannot stream if it has WAL that the new primary never had', async () => {
    await diverge(old, next);
    await startAsStandbyOf(next, old);
    const why = /timeline 2 at .*, and pg02 left this timeline at/;
    differs(await compare(old.options, next.upstream, never), why);
    // PostgreSQL may refuse to start as a standby if its WAL has diverged. So compare() must also detect the divergence
    // while the old primary is stopped.
    await old.ask('CHECKPOINT');
    await old.end('SIGINT');
    differs(await compare(old.options, next.upstream, never), why);
  });

  it('if two different timelines have the same number, pgcm notices the difference and refuses to rewind', async () => {
    await disconnect(next);
    await next.promote();
    // With archive_mode, each shutdown below begins a new segment. `next` must stay ahead, or its position would tell.
    for (let i = 0; i < 4; i += 1) {
      await next.ask('INSERT INTO t SELECT -2 FROM generate_series(1, 10000)');
      await next.ask('SELECT pg_switch_wal()');
    }
    await next.ask('INSERT INTO t VALUES (-2)');
    // The promotion above moved `next` from timeline 2 to timeline 3. Now restart `old` as a standby, and promote it
    // too. This creates a second timeline 3, with different content.
    await old.end('SIGINT');
    await makeStandby(old.options, undefined);
    await old.start();
    await old.promote();
    await old.ask('INSERT INTO t SELECT -1 FROM generate_series(1, 100)');
    await old.end('SIGINT');
    await startAsStandbyOf(next, old);
    differs(await compare(old.options, next.upstream, never), /timeline 3 is not the same here as on pg02/);
    await old.end('SIGINT');
    await assert.rejects(rewind(old.options, next.upstream, never, mayReplace), (e) => hasCode(e, 'refused'));
    assert.equal(
      await unfinishedWork(old.options),
      'refused rewind',
      'the member must be marked as needing a base backup',
    );
  });

  it('a standby cannot stream if the primary has removed the WAL that the standby needs next', async () => {
    await next.end('SIGINT');
    await old.ask(`SELECT pg_drop_replication_slot('pg02')`);
    await old.ask(`ALTER SYSTEM SET wal_keep_size = 0`);
    await old.ask('SELECT pg_reload_conf()');
    for (let i = 0; i < 2; i += 1) {
      await old.ask('SELECT pg_switch_wal()');
      await old.ask('CHECKPOINT');
    }
    await next.start();
    differs(await compare(next.options, old.upstream, never), /pg01 has removed the WAL that follows/);
    await next.end('SIGINT');
    await assert.rejects(rewind(next.options, old.upstream, never, mayReplace), (e) => hasCode(e, 'refused'));
  });
});
