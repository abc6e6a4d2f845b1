/**
 * Runs on the client host, as the user postgres. Two plain PostgreSQL servers swap their roles again and again.
 * Usage: handover-main.js CONFIG (HandoverConfig as JSON)
 */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import type { Client } from 'pg';
import { machineClock } from '../common/clock.js';
import type { HandoverConfig, HandoverRecord } from '../load/records.js';
import { Emitter, stopSignal } from './emit.js';
import { PlainServer } from './plain-server.js';

const longestSecondsPerRun = 60;
const rowsPerRun = 1_000;

const { programs, runs, parent = '/tmp' } = JSON.parse(process.argv[2] ?? '') as HandoverConfig;
const signal = stopSignal(runs * longestSecondsPerRun);
const emitter = new Emitter();
const folder = mkdtempSync(`${parent}/handover-`);
let [primary, standby] = [new PlainServer(programs, folder, 5441), new PlainServer(programs, folder, 5442)];
try {
  primary.create();
  primary.start();
  standby.copy(primary);
  execFileSync('sync', ['--file-system', folder]);
  for (let run = 0; run < runs; run++) {
    await until(() => !standby.isRunning, 20);
    standby.start(primary);
    emitter.emit({ kind: 'handover', ms: await handOver(primary, standby) } satisfies HandoverRecord);
    [primary, standby] = [standby, primary];
  }
  await until(() => !standby.isRunning, 20);
  emitter.emit({ kind: 'ended' } satisfies HandoverRecord);
} finally {
  for (const server of [primary, standby]) server.kill();
  rmSync(folder, { recursive: true, force: true });
  emitter.end();
}

/** @returns the time from the request for a shutdown until the first write on `target`, in ms */
async function handOver(source: PlainServer, target: PlainServer): Promise<number> {
  const [old, next] = await Promise.all([source.connect(), target.connect()]);
  try {
    await prepare(old, next);
    const began = machineClock();
    source.beginShutdown();
    // In a fast shutdown, the stream ends only after the standby has confirmed the shutdown checkpoint.
    await until(
      () => ask(next, "not exists (select from pg_stat_wal_receiver where status = 'streaming')"),
      2,
    );
    await next.query('select pg_promote(wait => false)');
    // The startup process may sleep until its next attempt to stream. A reload wakes it.
    await until(() => ask(next, 'not pg_is_in_recovery() or not pg_reload_conf()'), 4);
    await next.query('insert into writes values (0)');
    return machineClock() - began;
  } finally {
    await Promise.all([old.end(), next.end()]);
  }
}

/** Writes some rows and makes a checkpoint. A standby that has diverged in the run before never replays them. */
async function prepare(old: Client, next: Client): Promise<void> {
  await old.query('create table if not exists writes (n int)');
  await old.query(`insert into writes select generate_series(1, ${rowsPerRun})`);
  await old.query('checkpoint');
  const { rows } = await old.query<{ lsn: string }>('select pg_current_wal_flush_lsn() as lsn');
  await until(() => ask(next, `pg_last_wal_replay_lsn() >= '${rows[0]?.lsn ?? ''}'`), 20);
}

async function ask(client: Client, condition: string): Promise<boolean> {
  const { rows } = await client.query<{ answer: boolean }>(`select ${condition} as answer`);
  return rows[0]?.answer === true;
}

async function until(isDone: () => boolean | Promise<boolean>, pollMs: number): Promise<void> {
  while (!(await isDone())) await delay(pollMs, undefined, { signal });
}
