import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import type { Client } from 'pg';
import { System } from '../../src/setup/system.js';
import {
  clearUserTimeout,
  protectFromOomKiller,
  raiseFileLimit,
} from '../../src/setup/update/running-bouncer.js';
import { eventually } from '../support/eventually.js';
import { startPgBouncer, type PgBouncerServer } from './pgbouncer-server.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';
import { serverIdentity } from './server-process.js';

describe('what pgcm update-setup changes in a running PgBouncer', () => {
  const system = new System(new AbortController().signal);
  const timeout = 'tcp_user_timeout = 500';
  let postgres: PostgresServer;
  let bouncer: PgBouncerServer;
  let pid: number;
  before(async () => {
    postgres = await startPostgres();
    const databases = `app = host=${postgres.folder} port=${postgres.port} dbname=postgres`;
    bouncer = await startPgBouncer({ databases, settings: timeout });
    pid = Number(readFileSync(join(bouncer.folder, 'pgbouncer.pid'), 'utf8'));
  });
  after(async () => {
    await bouncer.stop();
    await postgres.stop();
  });

  it('it accepts more clients than it could open files at its start', async () => {
    execFileSync('prlimit', [`--pid=${pid}`, '--nofile=32:'], { ...serverIdentity() });
    await raiseFileLimit(system, pid);
    const clients = await Promise.all(Array.from({ length: 64 }, () => bouncer.connect('app')));
    await Promise.all(clients.map((client) => client.end()));
    assert.doesNotMatch(bouncer.log(), /Too many open files/);
  });

  it('it gets the OOMScoreAdjust of its unit, unless it is better protected already', async () => {
    const file = `/proc/${pid}/oom_score_adj`;
    // A container may forbid negative values.
    execFileSync('choom', [`--pid=${pid}`, '--adjust=1000']);
    for (const ofUnit of ['998', '999']) {
      const withUnit = new System(new AbortController().signal);
      withUnit.run = (program, ...rest) =>
        program === 'systemctl' ? Promise.resolve(ofUnit) : system.run(program, ...rest);
      await protectFromOomKiller(withUnit, 'pgbouncer', pid);
      assert.equal(readFileSync(file, 'utf8'), '998\n');
    }
  });

  /** Asks for more than the socket buffers hold, and begins to read only after `until`. */
  async function readLate(client: Client, until: () => Promise<unknown>): Promise<number | null> {
    client.connection.stream.pause();
    const answer = client.query(`select repeat('x', 1000) from generate_series(1, 30000)`);
    answer.catch(() => undefined);
    await until();
    client.connection.stream.resume();
    return answer.then(({ rowCount }) => rowCount).finally(() => client.end());
  }

  it('it no longer disconnects slow readers, which a reload alone does not achieve', async () => {
    writeFileSync(bouncer.iniFile, readFileSync(bouncer.iniFile, 'utf8').replace(timeout, ''));
    await bouncer.console('RELOAD');
    const [victim, early] = [await bouncer.connect('app'), await bouncer.connect('app')];
    const isGone = async (): Promise<boolean> =>
      (await bouncer.console('SHOW CLIENTS')).filter(({ database }) => database === 'app').length === 1;
    await assert.rejects(readLate(victim, () => eventually(isGone, { limit: 30_000 })));

    await clearUserTimeout(system, pid);
    const clients = [early, await bouncer.connect('app')];
    const counts = await Promise.all(clients.map((client) => readLate(client, () => delay(4_000))));
    assert.deepEqual(counts, [30_000, 30_000]);
  });
});
