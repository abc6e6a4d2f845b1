import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { Connection, withConnection } from '../../src/adapters/postgres/client/connection.js';
import { exec } from '../../src/util/exec.js';
import { type ManagedMember, Members } from './server-members.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();
const never = new AbortController().signal;
const TIMEOUT = 400;

describe('a statement on the local server', () => {
  let members: Members;
  let one: ManagedMember;
  before(async () => {
    members = await Members.prepare();
    one = await members.add('pg01');
    await one.server.start(undefined, never);
  });
  after(() => members.remove());

  /** Runs the statement while its backend stands still, until `thaw` resolves. */
  async function whileFrozen(sql: string, thaw: () => Promise<unknown>) {
    const options = { ...one.member.options.local };
    const connection = Connection.start(options);
    await connection.ready();
    const pid = Number((await connection.query('SELECT pg_backend_pid() AS pid'))[0]?.['pid']);
    options.timeout = TIMEOUT;
    process.kill(pid, 'SIGSTOP');
    const result = withConnection(options, TIMEOUT, never, () => connection.query(sql), connection);
    await Promise.race([thaw(), result]).finally(() => process.kill(pid, 'SIGCONT'));
    return result;
  }
  const forGood = () => new Promise(() => undefined);

  it('times out if it is a question', async () => {
    await assert.rejects(whileFrozen('SELECT 1', forGood), /no answer within 400ms/);
  });

  for (const sql of [`ALTER SYSTEM SET work_mem = '5MB'`, 'CHECKPOINT']) {
    it(`outlasts that timeout if it syncs files: ${sql}`, async () => {
      assert.deepEqual(await whileFrozen(sql, () => setTimeout(1.5 * TIMEOUT)), []);
    });
  }

  it('ends when it has stopped for good', async () => {
    await assert.rejects(whileFrozen(`ALTER SYSTEM SET work_mem = '6MB'`, forGood), /no progress for 2s/);
  });
});

describe('a program without a deadline', { concurrency: true }, () => {
  const run = (script: string) =>
    exec('sh', ['-c', script], { signal: never, timeout: { advancing: { stall: 1_000 } } });

  it('runs while one of its processes writes', async () => {
    const writer = `perl -e '$| = 1; for (1..30) { print "x"; select undef, undef, undef, 0.1 }'`;
    assert.equal((await run(`${writer} >/dev/null; echo done`)).stdout, 'done\n');
  });

  it('is killed if it only polls', async () => {
    await assert.rejects(run(`perl -e 'select undef, undef, undef, 0.1 for 1..300'`), /no progress for 1s/);
  });
});
