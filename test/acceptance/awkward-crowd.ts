import assert from 'node:assert/strict';
import { setTimeout as delay } from 'node:timers/promises';
import { countErrors, type CrowdConfig } from '../../bench/crowd/crowd.js';
import { CREATE_CROWD, DROP_CROWD, poolsCommand } from '../../bench/crowd/site.js';
import { copyProgram } from '../../bench/installed/equip.js';
import type { LoadRecord } from '../../bench/load/records.js';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { eventually } from '../support/eventually.js';
import { primaryOf } from './installed-cluster.js';

const FILES = '/root/awkward-crowd';
const BASELINE_MS = 4_000;
const config: CrowdConfig = {
  ...{ host: '127.0.0.1', port: 6432, patienceMs: 90_000 },
  seed: Number(process.env['PGCM_TEST_SEED'] ?? 1),
};

/**
 * Runs the awkward crowd on app1 of the README's cluster, and fails if `work` adds an error. The proxy of app1 restarts
 * before and afterwards, because the crowd has pools of its own.
 */
export async function withCrowd<T>(hosts: Hosts, work: () => Promise<T>): Promise<T> {
  await copyProgram(hosts, 'crowd-main', 'app1', `${FILES}.mjs`);
  await changeSite(hosts, CREATE_CROWD, poolsCommand('add'));
  const tidy = (): Promise<void> =>
    changeSite(hosts, DROP_CROWD, `rm ${FILES}.* && ${poolsCommand('remove')}`);
  const result = await runCrowd(hosts, work).catch(async (error: unknown) => {
    // The cluster may be broken, and the first error says why.
    await tidy().catch(() => undefined);
    throw error;
  });
  await tidy();
  return result;
}

async function changeSite(hosts: Hosts, input: string, onAppHost: string): Promise<void> {
  // After a major upgrade, the newest psql is conda-forge's, which looks for the socket in /tmp.
  const psql =
    'cd / && runuser -u postgres -- psql -X -h /var/run/postgresql -v ON_ERROR_STOP=1 --single-transaction -f - app';
  await hosts.check(await primaryOf(hosts), psql, { input });
  await hosts.check('app1', onAppHost);
}

async function runCrowd<T>(hosts: Hosts, work: () => Promise<T>): Promise<T> {
  const program = `/usr/lib/pgcm/bin/node ${FILES}.mjs '${JSON.stringify(config)}'`;
  const running = hosts.run('app1', `echo $$ >${FILES}.pid && exec ${program} >${FILES}.log`, {
    timeoutMs: 3_600_000,
  });
  let lastWords: string | undefined;
  const ended = running.then(({ stderr }) => stderr, String).then((text) => (lastWords = text));
  const hasStarted = async (): Promise<boolean> => {
    if (lastWords !== undefined) assert.fail(`the crowd has ended: ${lastWords}`);
    return (await recordsOf(hosts)).some(({ kind }) => kind === 'started');
  };
  let result: T;
  try {
    await eventually(hasStarted, { limit: 3 * config.patienceMs, every: 500, what: 'the crowd is at work' });
    await delay(BASELINE_MS);
    await assertNoError(hosts, 'even while nothing happens');
    result = await work();
  } finally {
    if (lastWords === undefined) await hosts.run('app1', `kill $(cat ${FILES}.pid)`);
    await ended;
  }
  await assertNoError(hosts, 'that it did not get before');
  assert.equal((await recordsOf(hosts)).at(-1)?.kind, 'ended', `the crowd has failed: ${await ended}`);
  return result;
}

async function recordsOf(hosts: Hosts): Promise<readonly LoadRecord[]> {
  const { stdout } = await hosts.run('app1', `grep -E '"kind":"(started|failure|ended)".*}' ${FILES}.log`);
  return stdout.split('\n').flatMap((line) => (line === '' ? [] : (JSON.parse(line) as LoadRecord)));
}

async function assertNoError(hosts: Hosts, when: string): Promise<void> {
  const errors = countErrors((await recordsOf(hosts)).filter((record) => record.kind === 'failure'));
  assert.equal(
    errors.length,
    0,
    `the crowd (seed ${config.seed}) gets errors ${when}:\n${errors.join('\n')}`,
  );
}
