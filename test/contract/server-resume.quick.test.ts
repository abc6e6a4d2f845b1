import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { PostgresServer } from '../../src/adapters/postgres/server.js';
import { isBarrier } from '../../src/domain/replication/synchronous-names.js';
import { eventually } from '../support/eventually.js';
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
    assert.equal(await stoppedPrimary.receivedBy(old.upstream, 99, never), undefined);

    const last = await stoppedPrimary.lastCheckpoint(never);
    await server.stop('fast', never);
    const shutdown = (await stoppedPrimary.cleanShutdown(never)) ?? assert.fail();
    assert.ok(shutdown.position > last.position);
    const receivedOn = (one: number) => stoppedPrimary.receivedBy(next.upstream, one, never);
    assert.ok(((await receivedOn(shutdown.timeline)) ?? 0n) > shutdown.position);
    assert.equal(await receivedOn(shutdown.timeline - 1), undefined);
    await stoppedPrimary.start(never);

    assert.equal(await old.ask('SELECT id FROM carts WHERE NOT pg_is_in_recovery()'), 1);
    assert.equal(await old.ask(timeline), shutdown.timeline);
    assert.ok(isBarrier(String(await old.ask('SHOW synchronous_standby_names'))));
    assert.ok(existsSync(join(old.options.dataDirectory, 'standby.signal')));
  });

  it('finds its note again, but not after a boot', async () => {
    const { note } = server.stoppedPrimary;
    const [checkpoint, file] = [
      { timeline: 3, position: 0x200n },
      join(old.options.stateDirectory, 'shutdown'),
    ];
    await note.write(checkpoint);
    assert.deepEqual(await note.read(), checkpoint);
    writeFileSync(file, readFileSync(file, 'utf8').replace(/^.*/, randomUUID()));
    assert.equal(await note.read(), undefined);
    await note.write(undefined);
    assert.equal(existsSync(file), false);
  });

  async function startsWithItsTables(): Promise<void> {
    old.configure(`listen_addresses = '127.0.0.1'`);
    await server.stoppedPrimary.start(never);
    assert.equal(await old.ask('SELECT id FROM carts WHERE NOT pg_is_in_recovery()'), 1);
  }

  it('writes no WAL that its standbys would lack while one of its addresses is taken', async (t) => {
    await server.stop('fast', never);
    const shutdown = (await server.stoppedPrimary.cleanShutdown(never)) ?? assert.fail();
    old.configure(`listen_addresses = '127.0.0.1, 127.0.0.2'`);
    const other = createServer().listen(old.upstream.port, '127.0.0.2');
    t.after(() => other.close());
    await once(other, 'listening');
    await assert.rejects(server.stoppedPrimary.start(never), { code: 'refused' });
    assert.deepEqual(await server.stoppedPrimary.cleanShutdown(never), shutdown);
    await startsWithItsTables();
  });

  it('shuts down cleanly if only PostgreSQL finds an address taken', async () => {
    await server.stop('fast', never);
    old.configure(`listen_addresses = '127.0.0.1, 127.0.0.1'`);
    await assert.rejects(server.stoppedPrimary.start(never), { code: 'refused' });
    await startsWithItsTables();
  });

  it('does not become a standby if pgcm is stopped during its start', async () => {
    await server.stop('fast', never);
    const [stopping, postgres] = [new AbortController(), join(old.options.dataDirectory, 'postmaster.pid')];
    const starting = server.stoppedPrimary.start(stopping.signal).catch(() => undefined);
    const pidIn = (): number => (existsSync(postgres) ? Number.parseInt(readFileSync(postgres, 'utf8')) : 0);
    await eventually(() => pidIn() > 0, { every: 0 });
    const pid = pidIn();
    process.kill(pid, 'SIGSTOP');
    stopping.abort();
    await starting.finally(() => process.kill(pid, 'SIGCONT'));
    await eventually(() => old.ask('SELECT true').then(Boolean, () => false));
    assert.equal(await old.ask('SELECT id FROM carts WHERE NOT pg_is_in_recovery()'), 1);
  });

  it('has no clean shutdown after an immediate one, or after a run as a standby', async () => {
    await server.stop('immediate', never);
    assert.equal(await server.stoppedPrimary.cleanShutdown(never), undefined);
    await server.start(undefined, never);
    await server.stop('fast', never);
    assert.equal(await server.stoppedPrimary.cleanShutdown(never), undefined);
  });
});
