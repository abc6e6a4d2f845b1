import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { PostgresServer } from '../../src/adapters/postgres/server.js';
import { isBarrier } from '../../src/domain/replication/synchronous-names.js';
import type { Member } from './server-member.js';
import { Members } from './server-members.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

const never = new AbortController().signal;

describe('a primary that restarts in place', () => {
  let members: Members;
  let old: Member;
  let next: Member;
  let server: PostgresServer;
  before(async () => {
    members = await Members.prepare();
    ({ old, next } = await members.startPair());
    server = new PostgresServer(old.options, members.log);
  });
  after(async () => {
    await server.stop('immediate', never);
    await members.remove();
  });

  it('keeps its timeline and its unlogged tables, and acknowledges nothing yet', async () => {
    const { stoppedPrimary } = server;
    const timeline = 'SELECT timeline_id FROM pg_control_checkpoint()';
    await old.ask('CREATE UNLOGGED TABLE carts AS SELECT 1 AS id');
    assert.equal(await stoppedPrimary.cleanShutdown(never), undefined);
    assert.equal(await stoppedPrimary.receivedBy(old.upstream, never), undefined);

    await server.stop('fast', never);
    const shutdown = (await stoppedPrimary.cleanShutdown(never)) ?? assert.fail();
    assert.ok(((await stoppedPrimary.receivedBy(next.upstream, never)) ?? 0n) > shutdown.position);
    await stoppedPrimary.start(never);

    assert.equal(await old.ask('SELECT id FROM carts WHERE NOT pg_is_in_recovery()'), 1);
    assert.equal(await old.ask(timeline), shutdown.timeline);
    assert.ok(isBarrier(String(await old.ask('SHOW synchronous_standby_names'))));
    assert.ok(existsSync(join(old.options.dataDirectory, 'standby.signal')));
  });

  it('has no clean shutdown after an immediate one, or after a run as a standby', async () => {
    await server.stop('immediate', never);
    assert.equal(await server.stoppedPrimary.cleanShutdown(never), undefined);
    await server.start(undefined, never);
    await server.stop('fast', never);
    assert.equal(await server.stoppedPrimary.cleanShutdown(never), undefined);
  });
});
