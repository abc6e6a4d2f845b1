import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Deaths } from '../../src/member/duties/deaths.js';
import { lastDeath, lastError, lastReceiverError } from '../../src/adapters/postgres/process/log-reasons.js';
import { sleep } from '../../src/util/time/deadline.js';
import { FakeLog } from '../fakes/log.js';
import { useVirtualTime } from '../support/virtual-time.js';
import { quotedIn } from '../support/quoted.js';

useVirtualTime({ limit: 120_000 });

const never = new AbortController().signal;
const log = (...lines: readonly string[]): string =>
  lines.map((line) => (line.startsWith('\t') ? line : `2030-01-01 00:00:00.000 UTC ${line}`)).join('\n');

describe("the reason in PostgreSQL's log", () => {
  it('is the error of the replay, and not that of a process that ended with it', () => {
    const text = log(
      '[1] LOG:  starting PostgreSQL 15.1',
      '[1] LOG:  database system is ready to accept read-only connections',
      '[2] FATAL:  directory "/mnt/fast" does not exist',
      '[2] HINT:  Create this directory for the tablespace before restarting the server.',
      '[3] FATAL:  terminating walreceiver process due to administrator command',
      '[1] LOG:  startup process (PID 2) exited with exit code 1',
      '[4] app@shop FATAL:  permission denied for database "shop"',
    );
    assert.equal(lastDeath(text), 'FATAL:  directory "/mnt/fast" does not exist');
    assert.equal(lastError(text), lastDeath(text));
  });

  it('is never a statement, even one that looks like an error', () => {
    const text = log(
      "[5] LOG:  statement: SELECT 'PANIC:  secret', 'x (PID 1) was terminated by secret'",
      '\tFATAL:  secret',
      "[5] ANWEISUNG:  SELECT 'PANIC:  secret'",
      '[1] LOG:  server process (PID 5) was terminated by signal 9: Killed',
      '[1] DETAIL:  Failed process was running: SELECT secret',
    );
    assert.equal(lastDeath(text), 'server process (PID 5) was terminated by signal 9: Killed');
    assert.doesNotMatch(lastError(text), /secret/);
  });

  it('may come from before the log is set up', () => {
    const text = 'postgres: error while loading shared libraries: libicu.so';
    assert.equal(lastError(text), text);
  });
});

describe('the error of a WAL receiver', () => {
  const failed =
    '[7] FATAL:  could not start WAL streaming: ERROR:  replication slot "pg02" is active for PID 9';

  it('is the last one, until the standby streams again', () => {
    const text = log(
      '[6] FATAL:  could not connect to the primary server: refused',
      failed,
      '[2] LOG:  waiting',
    );
    assert.match(lastReceiverError(text) ?? '', /^could not start .* PID 9$/);
    assert.equal(lastReceiverError(log(failed, '[8] LOG:  started streaming WAL from primary')), undefined);
  });

  it('is never a connection string, or a statement', () => {
    const text = log(
      '[6] FATAL:  invalid connection string syntax: missing "=" after "secret"',
      "[5] LOG:  statement: SELECT 'FATAL:  could not connect to the primary server: secret'",
    );
    assert.equal(lastReceiverError(text), undefined);
  });
});

describe('a PostgreSQL that dies in its replay', () => {
  it('is explained, although it was never seen running', async () => {
    let why: string | undefined = undefined;
    const deaths = new Deaths({ server: { whyDied: () => Promise.resolve(why) }, log: new FakeLog() });
    await deaths.note('stopped', never);
    why = 'the folder is missing';
    await sleep(1_500, never);
    await deaths.note('stopped', never);
    assert.equal(quotedIn(deaths.current), why);
  });

  it('keeps its explanation while it runs for a moment after each start', async () => {
    const deaths = new Deaths({ server: { whyDied: () => Promise.resolve('why') }, log: new FakeLog() });
    const after = async (...states: readonly ('stopped' | 'standby')[]): Promise<string | undefined> => {
      for (const state of states) await deaths.note(state, never);
      return quotedIn(deaths.current);
    };
    assert.equal(await after('stopped', 'standby'), undefined);
    assert.equal(await after('stopped', 'standby'), 'why');
    await sleep(31_000, never);
    assert.equal(await after('standby'), undefined);
  });
});
