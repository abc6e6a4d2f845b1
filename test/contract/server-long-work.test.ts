// Work that takes longer than pgcm lets it stand still.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { setPriority } from 'node:os';
import { after, before, describe, it } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { PostgresServer } from '../../src/adapters/postgres/server.js';
import { silentLog } from '../../src/domain/log.js';
import { eventually } from '../support/eventually.js';
import type { Member } from './server-member.js';
import { Members } from './server-members.js';
import { becomeServerUser } from './server-process.js';
import { readControlFile } from '../../src/adapters/postgres/data/control-file.js';

becomeServerUser();
const never = new AbortController().signal;

async function freeze(member: Member, kind: string) {
  const pid = Number(await member.ask(`SELECT pid FROM pg_stat_activity WHERE backend_type = '${kind}'`));
  process.kill(pid, 'SIGSTOP');
  return pid;
}

/** For 70 s, lets the frozen process read or write only a little now and then. */
async function crawl(pid: number) {
  // On one processor, the process cannot finish its work while this test waits for its turn.
  const [, cpu = '0'] = /Cpus_allowed_list:\s*(\d+)/.exec(readFileSync('/proc/self/status', 'utf8')) ?? [];
  for (const one of [pid, process.pid]) execFileSync('taskset', ['-pc', cpu, String(one)]);
  setPriority(pid, 8);
  const io = () => readFileSync(`/proc/${pid}/io`, 'utf8');
  for (let step = 0; step < 2; step += 1) {
    await setTimeout(25_000);
    const before = io();
    process.kill(pid, 'SIGCONT');
    while (io() === before);
    process.kill(pid, 'SIGSTOP');
  }
  await setTimeout(20_000);
  process.kill(pid, 'SIGCONT');
}

describe('long work of PostgreSQL', () => {
  let members: Members;
  before(async () => (members = await Members.prepare()));
  after(() => members.remove());

  it('a promotion and a shutdown go on while they advance', { timeout: 180_000 }, async () => {
    const { old, next } = await members.startPair();
    const startup = await freeze(next, 'startup');
    await old.ask('CREATE TABLE batch AS SELECT generate_series(1, 400000)');
    const end = String(await old.ask('SELECT pg_current_wal_flush_lsn()::text'));
    await eventually(async () => (await next.ask(`SELECT pg_last_wal_receive_lsn() >= '${end}'`)) === true);
    const checkpointer = await freeze(old, 'checkpointer');
    await Promise.all([
      new PostgresServer(next.options, silentLog).promote(9, never),
      new PostgresServer(old.options, silentLog).stop('fast', never),
      crawl(startup),
      crawl(checkpointer),
    ]);
    assert.equal(await next.ask('SELECT count(*)::int FROM batch'), 400_000);
    const { dataDirectory, binDir } = old.options;
    assert.equal(
      (await readControlFile(dataDirectory, { binDir, timeout: 10_000 }, never)).state,
      'shut down',
    );
  });
});
