import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { chmodSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import type { Client } from 'pg';
import { hasCode } from '../../src/domain/errors.js';
import { LocalRoleReader } from '../../src/postgres/client/local-role.js';
import { eventually } from '../support/eventually.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';

const never = new AbortController().signal;
const [SHORT, LONG] = [1_000, 60_000];

describe("the check of the primary's disk", () => {
  const folder = mkdtempSync(join(tmpdir(), 'pgcm-wal-disk-'));
  const [image, disk] = [join(folder, 'image'), join(folder, 'disk')];
  let postgres: PostgresServer;
  let client: Client;
  let reader: LocalRoleReader;
  before(async () => {
    chmodSync(folder, 0o755);
    mkdirSync(disk);
    execFileSync('mkfs.ext4', ['-q', image, '128M']);
    execFileSync('mount', ['-o', 'loop,noatime', image, disk]);
    postgres = await startPostgres({ settings: { autovacuum: 'off', fsync: 'on' } });
    const wal = join(postgres.data, 'pg_wal');
    execFileSync('cp', ['-a', `${wal}/.`, disk]);
    execFileSync('mount', ['--bind', disk, wal]);
    client = await postgres.connect();
    // From the next segment on, all WAL goes to the new disk.
    await client.query(`SELECT pg_logical_emit_message(true, '', ''), pg_switch_wal()`);
    await client.query(`SELECT pg_logical_emit_message(true, '', '')`);
    const login = { user: 'postgres', database: 'postgres', password: '', timeout: LONG };
    reader = new LocalRoleReader(
      { socketDir: postgres.folder, port: postgres.port, ...login },
      () => undefined,
    );
  });
  after(async () => {
    reader.close();
    await client.end();
    await postgres.end('SIGQUIT');
    execFileSync('umount', ['--lazy', join(postgres.data, 'pg_wal'), disk]);
    await postgres.stop();
    rmSync(folder, { recursive: true });
  });

  const nextId = async (): Promise<unknown> =>
    (await client.query('SELECT pg_snapshot_xmax(pg_current_snapshot())')).rows;
  const hangs = (): Promise<boolean> =>
    reader.flush(SHORT, never).then(
      () => false,
      (error: unknown) => hasCode(error, 'timed-out'),
    );

  it('commits nothing while the disk works', async () => {
    const first = await nextId();
    for (let round = 0; round < 5; round += 1) await reader.flush(LONG, never);
    assert.deepEqual(await nextId(), first);
  });

  it('notices that the disk of an idle server hangs, and that it works again', async () => {
    execFileSync('fsfreeze', ['--freeze', disk]);
    try {
      // The first check may still see WAL from before.
      await hangs();
      for (let round = 0; round < 5; round += 1) assert.equal(await hangs(), true);
    } finally {
      execFileSync('fsfreeze', ['--unfreeze', disk]);
    }
    await eventually(async () => !(await hangs()));
  });
});
