// What pgcm does while the clients of a switchover wait. A slow machine raises no count: polls are limited by their rate,
// and the count ends before any work may stop giving way.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { it } from 'node:test';
import { Clients } from '../../demo/clients.js';
import { Cluster } from '../../demo/cluster.js';
import { MARK } from '../../demo/names.js';
import { packageFile } from '../../src/util/files/package-root.js';
import { FIRST_LOGINS, LONGEST_HOLD_BACK } from '../../src/util/tasks/waiting-clients.js';
import { BINARIES } from './binaries.js';
import { becomeServerUser } from './server-process.js';
import type { Traced } from './traced-main.js';

export const needsMachineAlone = 'as a third cluster on two processors, the demo misses the default timeouts';

becomeServerUser();

const PGBOUNCER = '/usr/sbin/pgbouncer';
const BOUNCER_PORTS = [26432, 26433, 26434];
const POLLS_PER_MS = 0.03;

/** The work from the PAUSE until the end of the first logins. A failed attempt to pause does not count. */
function lastPause({ folder, pgbouncer }: Cluster): {
  readonly work: readonly Traced[];
  readonly span: number;
  readonly resumed: number;
} {
  const lines = readFileSync(join(folder, 'trace'), 'utf8').split('\n').slice(0, -1);
  const all = lines.map((line) => JSON.parse(line) as Traced);
  const timesOf = (command: string): readonly number[] =>
    all.filter(({ port, text }) => port === pgbouncer.port && text === command).map(({ at }) => at);
  const [resumed = assert.fail('no RESUME'), earlier = 0] = timesOf('RESUME "app"').toReversed();
  const from = timesOf('PAUSE "app"').find((at) => at > earlier) ?? assert.fail('no PAUSE');
  const request = all.findLast(({ by, kind, at }) => by === 'failover' && kind === 'etcd' && at <= from);
  const to = Math.min(resumed + FIRST_LOGINS, (request ?? assert.fail('no request')).at + LONGEST_HOLD_BACK);
  return { work: all.filter(({ at }) => at >= from && at < to), span: to - from, resumed };
}

async function start(cluster: Cluster): Promise<void> {
  await cluster.start();
  for (const endpoint of ['session', 'read-only']) {
    const file = join(cluster.folder, 'app01', `${endpoint}.ini`);
    await cluster.until(`${file} exists`, () => Promise.resolve(existsSync(file)));
    // By the mark, the cluster finds and stops this process.
    spawn(PGBOUNCER, [file], { stdio: 'ignore', cwd: '/', env: { [MARK]: cluster.folder } }).unref();
  }
  await cluster.isComplete();
}

it('a switchover keeps to its budgets while clients wait', async (test) => {
  const pgcm = packageFile('dist', 'test', 'contract', 'traced-main.js');
  const programs = { postgres: BINARIES, etcd: 'etcd', pgbouncer: PGBOUNCER, libraries: '', pgcm };
  const cluster = await Cluster.prepare(programs, test.signal);
  test.after(() => cluster.stop());
  await start(cluster);
  const clients = new Clients(cluster);
  try {
    await clients.start();
    await cluster.until('all is well', async () => (await cluster.pgcm('status')).includes('All is well'));
    await cluster.pgcm('failover');
  } finally {
    clients.stop();
  }

  const { work, span, resumed } = lastPause(cluster);
  const writes = work.filter(({ kind }) => kind === 'etcd');
  const commands = work.filter(({ kind, port = 0 }) => kind === 'query' && BOUNCER_PORTS.includes(port));
  const budgets = {
    'writes of the proxy': [writes.filter(({ by }) => by === 'app01'), 2],
    'writes to etcd before the RESUME': [writes.filter(({ at }) => at < resumed), 10],
    'writes to etcd': [writes, 22],
    reloads: [commands.filter(({ text }) => text === 'RELOAD'), 2],
    'other commands that change PgBouncer': [
      commands.filter(({ text }) => !/^(SHOW|PAUSE|RELOAD)/.test(text)),
      12,
    ],
    'commands to PgBouncer': [commands, 35 + Math.ceil(span * POLLS_PER_MS)],
  } as const;
  const excesses = Object.entries(budgets).flatMap(([name, [{ length }, most]]) => {
    const text = `${length} ${name} in ${span} ms, of at most ${most}`;
    test.diagnostic(text);
    return length > most ? [text] : [];
  });
  const story = [...writes, ...commands].map(
    ({ at, by, kind, port = '', text }) => `${at} ${by} ${kind} ${port} ${text}`,
  );
  assert.ok(writes.length > 0, 'no write is counted');
  assert.equal(excesses.length, 0, [...excesses, ...story].join('\n'));
});
