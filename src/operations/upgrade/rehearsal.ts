import { appendFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Milliseconds } from '../../domain/time.js';
import { settingLines } from '../../adapters/postgres/settings/spec-files.js';
import { monotonic } from '../../util/time/clock.js';
import { pack } from './bundle.js';
import { versionIn } from './folders.js';
import { namesEverywhere } from './survey.js';
import type { Tools } from './tools.js';

/** The shutdown, the start, the promotion and the work in etcd. */
const FIXED_COST: Milliseconds = 3_500;

/** A standby fetches the bundle, unpacks it and links its files. With that, the bundle costs this much more than packing it. */
const BUNDLE_FACTOR = 2.5;

/** More large objects than this are not created, and each adds the following time. */
const MOST_LARGE_OBJECTS = 100_000;
const PER_LARGE_OBJECT: Milliseconds = 0.2;

/**
 * Upgrades an empty copy of the schema. That finds faults which pg_upgrade --check misses. It also predicts the pause,
 * which depends on the number of objects, and not on their size.
 */
export async function rehearse(tools: Tools, version: number): Promise<Milliseconds> {
  const { data, rehearsal } = tools.folders;
  const [old, next] = [join(rehearsal, 'old'), join(rehearsal, 'new')];
  await tools.initdb(version, next);
  await tools.pgUpgrade(data, next, 'check');
  const leftOut = await copySchema(tools, old);
  await tools.check('sync', ['--file-system', rehearsal]);
  const began = monotonic();
  await tools.pgUpgrade(old, next, 'link');
  const upgraded = monotonic();
  await pack(tools, { old, next, bundle: join(rehearsal, 'bundle') }, Infinity);
  await tools.check('sync', ['--file-system', rehearsal]);
  return Math.round(
    FIXED_COST + upgraded - began + BUNDLE_FACTOR * (monotonic() - upgraded) + leftOut * PER_LARGE_OBJECT,
  );
}

/** @returns the number of large objects that the copy lacks */
async function copySchema(tools: Tools, folder: string): Promise<number> {
  const { data, work, rehearsal } = tools.folders;
  const { socketDir, port, user } = tools.options.local;
  const version = await versionIn(data);
  const run = async (name: string, ...args: readonly string[]): Promise<void> =>
    tools.check(await tools.program(version, name), args);
  const [dump, count] = [join(rehearsal, 'schema.sql'), 'SELECT count(*) FROM pg_largeobject_metadata'];
  await tools.initdb(version, folder);
  // The copy must have no effect on anything else, so it runs no workers of extensions.
  const isolated = {
    listen_addresses: '',
    unix_socket_directories: `"${work}"`,
    port: '5432',
    max_worker_processes: '0',
  };
  await appendFile(
    join(folder, 'postgresql.auto.conf'),
    settingLines({ ...isolated, fsync: 'off', autovacuum: 'off' }),
  );
  await run('pg_ctl', 'start', '--pgdata', folder, '--log', join(rehearsal, 'postgresql.log'));
  const without = [
    '--no-role-passwords',
    '--no-subscriptions',
    '--no-tablespaces',
    '--lock-wait-timeout=60s',
  ];
  await run(
    'pg_dumpall',
    '-h',
    socketDir,
    '-p',
    String(port),
    '-U',
    user,
    '--schema-only',
    ...without,
    '--file',
    dump,
  );
  const copy = ['-X', '--quiet', '-h', work, '-p', '5432', '-U', user];
  // The dump also creates the superuser, which fails. So errors cannot end the restore.
  await run('psql', ...copy, '--dbname=postgres', '--file', dump);
  const large = (await namesEverywhere(tools, count)).reduce((sum, [, number]) => sum + Number(number), 0);
  const made = Math.min(large, MOST_LARGE_OBJECTS);
  const create = `BEGIN READ WRITE; SELECT count(lo_create(0)) FROM generate_series(1, ${made}); COMMIT`;
  await run('psql', ...copy, '--dbname=postgres', '--command', create);
  await run('pg_ctl', 'stop', '--pgdata', folder);
  return large - made;
}
