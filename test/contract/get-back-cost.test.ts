import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { it } from 'node:test';
import { getBack } from '../../src/operations/get-back/get-back.js';
import { startCopy } from '../../src/operations/restore/copies.js';
import { findRoute } from '../../src/operations/restore/route.js';
import { killRestored } from '../../src/operations/restore/separate-server.js';
import { BINARIES } from './binaries.js';
import { ArchivingSite } from './get-back-site.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();
const never = new AbortController().signal;

/** In pgbench's units of 15 MB, for each database. The times are only printed. */
const SCALE = process.env['PGCM_TEST_SCALE'] ?? '3';

const megabytesIn = (folder: string): number =>
  Number.parseInt(execFileSync('du', ['-sm', folder], { encoding: 'utf8' }));

it('one database of ten takes at most a third of the space of restore --into', async (t) => {
  const site = await ArchivingSite.start();
  const { options } = site.live;
  t.after(async () => {
    await killRestored(site.at('copy/data'));
    await site.live.remove();
  });
  site.sql('postgres', 'CREATE DATABASE d0');
  const address = ['-h', options.local.socketDir, '-p', String(options.local.port), '-U', 'postgres'];
  execFileSync(join(BINARIES, 'pgbench'), [...address, '-iq', '-s', SCALE, 'd0'], { stdio: 'ignore' });
  const withoutWal =
    Number(site.sql('postgres', 'SHOW server_version_num')) >= 150_000 ? 'STRATEGY file_copy' : '';
  for (let n = 1; n < 10; n += 1) site.sql('postgres', `CREATE DATABASE d${n} TEMPLATE d0 ${withoutWal}`);
  await site.backUp();
  const target = await site.now();
  site.sql('postgres', 'DROP DATABASE d0');
  await site.archive();

  let began = performance.now();
  const seconds = (): string => `${((performance.now() - began) / 1_000).toFixed(1)} s`;
  const steps = new Map<string, string>();
  let scratch = 0;
  const onProgress = (step: string): void => {
    if (!steps.has(step)) steps.set(step, seconds());
    if (step === 'removing the private server')
      scratch = megabytesIn(site.at(`data.pgcm-part-${process.pid}`));
  };
  await getBack(site.wish(target, 'd0', { onProgress }), never);
  const copy = Number(site.sql('postgres', `SELECT pg_database_size('d0') >> 20`));
  t.diagnostic(`--database: ${seconds()}, ${scratch} MB for the old data, and ${copy} MB in the cluster`);
  t.diagnostic([...steps].map(([step, at]) => `${step} at ${at}`).join(', '));

  began = performance.now();
  const route = await findRoute(site.tool, target, never);
  await startCopy(
    { options, tool: site.tool, folder: site.at('copy'), route, onProgress: () => undefined },
    never,
  );
  const [time, whole] = [seconds(), megabytesIn(site.at('copy'))];
  t.diagnostic(`--into: ${time}, ${whole} MB`);
  assert.ok(scratch > 0 && scratch + copy <= whole / 3);
});
