import assert from 'node:assert/strict';
import { after, afterEach, before, describe, it } from 'node:test';
import type { SettingsConsole } from '../../src/adapters/pgbouncer/override-table.js';
import { LOGIN_RETRY_WHILE_PAUSED, type Bouncer } from '../../src/domain/routing/bouncer.js';
import { hasCode } from '../../src/domain/errors.js';
import { eventually } from '../support/eventually.js';

/** A PgBouncer, or its fake, with one database `app`. Tests use these methods to change its state. */
export interface BouncerBench {
  readonly bouncer: Bouncer & SettingsConsole;
  /** Changes the host of `app` in the config file of PgBouncer, without a RELOAD. */
  editFile(host: string): void | Promise<void>;
  /** Makes the config file of PgBouncer invalid. */
  breakFile(): void | Promise<void>;
  /** Makes a client of PgBouncer begin a transaction. */
  openTransaction(): Promise<{ end(): void | Promise<void> }>;
  freeze(): void;
  thaw(): void;
  stop(): void | Promise<void>;
  start(): void | Promise<void>;
  close(): void | Promise<void>;
}

const FIRST = '127.0.0.1';
const SECOND = '127.0.0.2';
const soon = (): AbortSignal => AbortSignal.timeout(20_000);

/** Tests for each implementation of Bouncer: the adapter for the real PgBouncer, and the fake that other tests use. */
export function bouncerContract(name: string, open: (host: string) => Promise<BouncerBench>): void {
  describe(`${name} as a Bouncer`, () => {
    let bench: BouncerBench;
    let bouncer: BouncerBench['bouncer'];

    let alive: NodeJS.Timeout;

    before(async () => {
      // Keep the test process alive. With the fake there are no open sockets, and the timers of AbortSignal.timeout do
      // not prevent Node.js from exiting.
      alive = setInterval(() => undefined, 1_000);
      bench = await open(FIRST);
      bouncer = bench.bouncer;
    });
    afterEach(async () => {
      bench.thaw();
      await bouncer.resume(soon());
      await bench.editFile(FIRST);
      await bouncer.reload(soon());
    });
    after(async () => {
      clearInterval(alive);
      await bench.close();
    });

    it('lists its databases, but not its admin console', async () => {
      const databases = await bouncer.databases(soon());
      assert.deepEqual(
        databases.map(({ name: database, host, paused }) => ({ database, host, paused })),
        [{ database: 'app', host: FIRST, paused: false }],
      );
    });

    it('`hold` blocks new statements, and returns without waiting for open transactions', async () => {
      const transaction = await bench.openTransaction();
      await bouncer.hold(['app'], soon());
      const isPaused = async (): Promise<boolean> =>
        (await bouncer.databases(soon())).every(({ paused }) => paused);
      assert.equal(await isPaused(), true);
      await bouncer.hold(['app'], soon());
      await transaction.end();
      assert.equal(await isPaused(), true);
      // Unlike hold(), pause() waits for open transactions. pause() succeeds here, because the transaction has ended.
      await bouncer.pause(['app'], soon());
      assert.equal(await bouncer.resume(soon()), 'resumed');
      assert.equal(await isPaused(), false);
      await bouncer.hold('all', soon());
      assert.equal(await bouncer.resume(soon()), 'resumed');
      await bouncer.hold(['none'], soon());
      assert.equal(await bouncer.resume(soon()), 'was-not-paused');
    });

    it('can be paused twice in a row, and `resume` says whether anything was paused', async () => {
      await bouncer.pause('all', soon());
      await bouncer.pause('all', soon());
      assert.equal(await bouncer.resume(soon()), 'resumed');
      assert.equal(await bouncer.resume(soon()), 'was-not-paused');
    });

    it('a database that was paused by name is listed as paused until `resume` is called', async () => {
      const paused = async (): Promise<unknown> =>
        (await bouncer.databases(soon())).map(({ name: database, paused: is }) => [database, is]);
      await bouncer.pause(['app', 'there is "none"'], soon());
      await bouncer.pause(['app'], soon());
      assert.deepEqual(await paused(), [['app', true]]);
      await bouncer.reload(soon());
      assert.deepEqual(await paused(), [['app', true]]);
      await bouncer.pause('all', soon());
      assert.equal(await bouncer.resume(soon()), 'resumed');
      assert.deepEqual(await paused(), [['app', false]]);
      assert.equal(await bouncer.resume(soon()), 'was-not-paused');
    });

    it('during a global pause, pausing a database by name does not set its `paused` flag', async () => {
      await bouncer.pause('all', soon());
      await bouncer.hold(['app'], soon());
      await bouncer.pause(['app'], soon());
      assert.equal((await bouncer.databases(soon()))[0]?.paused, false);
      assert.equal(await bouncer.resume(soon()), 'resumed');
    });

    it('aborting `pause` for a single database leaves nothing paused', async () => {
      const transaction = await bench.openTransaction();
      await assert.rejects(bouncer.pause(['app'], AbortSignal.timeout(100)), (error) =>
        hasCode(error, 'aborted'),
      );
      assert.equal(await bouncer.resume(soon()), 'was-not-paused');
      await transaction.end();
    });

    it('a pause waits for the open transaction to end', async () => {
      const transaction = await bench.openTransaction();
      let done = false;
      const pause = bouncer.pause('all', soon()).then(() => (done = true));
      // PgBouncer answers other commands while pause() waits for the transaction.
      await bouncer.setting('server_login_retry', soon());
      assert.equal(done, false);
      await transaction.end();
      await pause;
      assert.equal(await bouncer.resume(soon()), 'resumed');
    });

    it('aborting `pause` for all databases leaves nothing paused', async () => {
      const transaction = await bench.openTransaction();
      await assert.rejects(bouncer.pause('all', AbortSignal.timeout(100)), (error) =>
        hasCode(error, 'aborted'),
      );
      assert.equal(await bouncer.resume(soon()), 'was-not-paused');
      await transaction.end();
    });

    it('RELOAD reads the config file, and reports success even if the file is invalid', async () => {
      await bench.editFile(SECOND);
      assert.equal((await bouncer.databases(soon()))[0]?.host, FIRST);
      await bouncer.reload(soon());
      await eventually(async () => (await bouncer.databases(soon()))[0]?.host === SECOND);
      await bench.breakFile();
      await bouncer.reload(soon());
      assert.equal((await bouncer.databases(soon()))[0]?.host, SECOND);
    });

    it('a setting changed with SET lasts until the next RELOAD', async () => {
      assert.equal(await bouncer.setting('server_login_retry', soon()), '15');
      await bouncer.set('server_login_retry', LOGIN_RETRY_WHILE_PAUSED, soon());
      assert.equal(await bouncer.setting('server_login_retry', soon()), LOGIN_RETRY_WHILE_PAUSED);
      await bouncer.reload(soon());
      assert.equal(await bouncer.setting('server_login_retry', soon()), '15');
      await assert.rejects(bouncer.setting('no_such_setting', soon()), (error) =>
        hasCode(error, 'invalid-answer'),
      );
    });

    it('a command sent to a frozen PgBouncer can be aborted', async () => {
      bench.freeze();
      await assert.rejects(bouncer.databases(AbortSignal.timeout(50)), (error) => hasCode(error, 'aborted'));
      bench.thaw();
      assert.equal((await bouncer.databases(soon())).length, 1);
    });

    it('is unavailable while stopped, and restarts unpaused with the current config file', async () => {
      await bouncer.pause('all', soon());
      await bench.editFile(SECOND);
      await bench.stop();
      for (const command of [
        () => bouncer.databases(soon()),
        () => bouncer.pause('all', soon()),
        () => bouncer.resume(soon()),
        () => bouncer.reload(soon()),
      ]) {
        await assert.rejects(command, (error) => hasCode(error, 'unavailable'));
      }
      await bench.start();
      assert.equal((await bouncer.databases(soon()))[0]?.host, SECOND);
      assert.equal(await bouncer.resume(soon()), 'was-not-paused');
    });
  });
}
