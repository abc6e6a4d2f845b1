import assert from 'node:assert/strict';
import { it } from 'node:test';
import { onlyReads } from '../../src/adapters/postgres/client/quiet-reads.js';
import { missingGrantsQuery } from '../../src/adapters/postgres/settings/privileges.js';

it('a read may stay out of the log, whatever its texts and comments say', () => {
  for (const sql of [
    'SELECT pg_is_in_recovery(), pg_current_wal_flush_lsn()',
    'SET LOCAL lock_timeout = 5; SELECT FROM pg_stat_get_activity(NULL);',
    `SELECT 'a; DROP TABLE t', E'\\'; pg_promote()' -- pgcm's; DELETE`,
    missingGrantsQuery('replicator'),
  ])
    assert.ok(onlyReads(sql), sql);
});

it('a change, and a function that is not known to read, must be logged', () => {
  for (const sql of [
    `ALTER SYSTEM SET fsync = 'on'`,
    'CHECKPOINT',
    'BEGIN; SELECT 1',
    'SET LOCAL synchronous_commit = local; GRANT USAGE ON SCHEMA pgcm TO pgcm',
    'SELECT pg_catalog.pg_terminate_backend (pid) FROM pg_stat_activity',
    'SELECT pg_reload_conf()',
    'SELECT pg_stat_reset()',
    'SELECT pg_of_a_later_version()',
    `SELECT setval('s', 1)`,
    'WITH gone AS (DELETE FROM t RETURNING *) SELECT FROM gone',
    'SELECT 1 INTO t',
    `SELECT '\\', pg_promote(), ''`,
    `SELECT 1 -- pgcm's\n, pg_promote(), ''`,
  ])
    assert.ok(!onlyReads(sql), sql);
});
