// What idle daemons cost. Unlike CPU time, these counts do not grow on a slow machine.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { Cluster } from '../../demo/cluster.js';
import { packageFile } from '../../src/util/files/package-root.js';
import { eventually } from '../support/eventually.js';
import { BINARIES } from './binaries.js';
import type { Counts } from './counted-main.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

/** The interval of a member's rehearsal. */
const SPAN = 30_000;
const SETTLE_TIME = 15_000;

/** The most in that span, on the primary, a standby and the proxy. */
const budgets: Readonly<Record<string, Counts>> = {
  pg01: { timerWakeUps: 430, fileCalls: 1_400, logins: 18, queries: 560, processes: 4 },
  pg02: { timerWakeUps: 480, fileCalls: 1_300, logins: 10, queries: 240, processes: 10 },
  app01: { timerWakeUps: 100, fileCalls: 40, logins: 32, queries: 190, processes: 0 },
};

async function countsOf({ folder }: Cluster, host: string): Promise<Counts> {
  const lines = (): string[] => readFileSync(join(folder, host, 'config.toml.counts'), 'utf8').split('\n');
  const before = lines();
  process.kill(Number(before[0]), 'SIGUSR2');
  await eventually(() => lines().length > before.length);
  return JSON.parse(lines().at(-2) ?? '') as Counts;
}

it('idle daemons keep to their budgets', async (test) => {
  const pgcm = packageFile('dist', 'test', 'contract', 'counted-main.js');
  const programs = {
    postgres: BINARIES,
    etcd: 'etcd',
    pgbouncer: '/usr/sbin/pgbouncer',
    libraries: '',
    pgcm,
  };
  const cluster = await Cluster.prepare(programs, test.signal);
  test.after(() => cluster.stop());
  await cluster.start();
  await cluster.isComplete();
  await sleep(SETTLE_TIME);

  const excesses = Object.entries(budgets).map(async ([host, budget]) => {
    const first = await countsOf(cluster, host);
    await sleep(SPAN);
    const last = await countsOf(cluster, host);
    assert.ok(last.queries > first.queries && last.timerWakeUps > first.timerWakeUps, 'nothing is counted');
    return (Object.keys(budget) as (keyof Counts)[]).flatMap((name) => {
      const count = last[name] - first[name];
      const text = `${host}: ${count} ${name}, of at most ${budget[name]}`;
      test.diagnostic(text);
      return count > budget[name] ? [text] : [];
    });
  });
  assert.deepEqual((await Promise.all(excesses)).flat(), []);
});
