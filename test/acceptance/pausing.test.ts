import assert from 'node:assert/strict';
import { once } from 'node:events';
import { after, before, describe, it, type TestContext } from 'node:test';
import { eventually } from '../support/eventually.js';
import { Cluster } from './cluster.js';
import { FailoverRun } from './failover-run.js';
import { Session } from './session.js';

export const needsMachineAlone = 'it takes the slowest query of a client for the one that waited in a pause';

describe('a switchover with default flags while long transactions run', () => {
  let cluster: Cluster;
  before(async () => {
    cluster = await Cluster.up('t-pausing');
  });
  after(() => cluster.down());

  /** Runs `sql` again and again. The returned function stops that, and returns the longest time that psql measured. */
  async function repeat(sql: string): Promise<() => Promise<number>> {
    const url = 'host=app01 port=6432 dbname=app user=app connect_timeout=10';
    const psql = await cluster.playground.spawn('client01', ['psql', '-XAtq', '-v', 'ON_ERROR_STOP=1', url]);
    const closed = once(psql, 'close');
    const send = (): void => {
      if (psql.stdin?.writable) psql.stdin.write(`${sql};\n\\echo done\n`);
    };
    let output = '';
    psql.stdout?.setEncoding('utf8').on('data', (chunk: string) => {
      output += chunk;
      if (output.endsWith('done\n')) setTimeout(send, 5);
    });
    psql.stdin?.write('\\timing on\n');
    send();
    await eventually(() => output.includes('done'));
    return async () => {
      psql.stdin?.end();
      assert.deepEqual(await closed, [0, null], 'the client got an error');
      return Math.max(...[...output.matchAll(/^Time: ([\d.]+) ms/gm)].map(([, ms]) => Number(ms)));
    };
  }

  /** Moves the primary, and compares the reported wait with the clock of a client that sends short queries. */
  async function switchover(t: TestContext, meanwhile?: (run: FailoverRun) => Promise<void>): Promise<void> {
    const stop = await repeat('select 1');
    const run = await FailoverRun.start(cluster.playground, 'client01');
    await meanwhile?.(run);
    const status = await run.status();
    const real = await stop();
    assert.equal(status, 0, run.text);
    const reported = Number(run.lines.find(({ event }) => event === 'failover.end')?.['longest_wait_ms']);
    const retries = run.lines.filter(({ event }) => event === 'pause.retry').length;
    const text = `the client waited ${real} ms, pgcm reported ${reported} ms, after ${retries} failed attempts`;
    t.diagnostic(text);
    // The client's clock also counts the query itself, which is slow on a new server connection.
    assert.ok(reported >= real / 2 && reported <= real + 200, text);
  }

  it('reports the wait that a client really had', async (t) => {
    await switchover(t);
    await cluster.heal();
  });

  it('lets a report finish before it pauses the other clients', async (t) => {
    const report = await Session.open(cluster.playground, 'app01');
    await report.query('begin; select 1');
    await switchover(t, async (run) => {
      await run.reached('blockers.waiting');
      await report.query('select pg_sleep(6)');
      assert.ok(!run.lines.some(({ event }) => event === 'clients.pgbouncer.pause'), run.text);
      await report.query('commit');
    }).finally(() => report.close());
    assert.equal(report.errors, '');
    await cluster.heal();
  });

  it('succeeds in a steady stream of transactions of 1 to 2 s', async (t) => {
    const stream = await Promise.all([1, 2, 3].map(() => repeat('select pg_sleep(1 + random())')));
    try {
      await switchover(t);
    } finally {
      await Promise.all(stream.map((stop) => stop()));
    }
    await cluster.heal();
  });
});
