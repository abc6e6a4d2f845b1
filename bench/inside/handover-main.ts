/**
 * Runs on the client host, as the user postgres. Two plain PostgreSQL servers swap their roles again and again.
 * Usage: handover-main.js CONFIG (HandoverConfig as JSON)
 */
import { setTimeout as delay } from 'node:timers/promises';
import type { Client } from 'pg';
import { machineClock } from '../common/clock.js';
import type { HandoverConfig, HandoverRecord, LoadConfig, LoadRecord } from '../load/records.js';
import { Emitter, stopSignal } from './emit.js';
import { PlainServer } from './plain-server.js';
import { LoadClient } from './load-client.js';
import { schemaOf, tables } from '../load/schema.js';

const longestSecondsPerRun = 60;
/** How long the clients write before the checkpoints. */
const leadMs = 2_000;

const config = JSON.parse(process.argv[2] ?? '') as HandoverConfig;
const { runs, parents } = config;
const signal = stopSignal(runs * longestSecondsPerRun);
const emitter = new Emitter();
let primary = new PlainServer(config, parents[0], 5441);
let standby = new PlainServer(config, parents[1], 5442);
try {
  primary.create();
  primary.start();
  await createDatabase(primary);
  standby.copy(primary);
  for (const server of [primary, standby]) server.sync();
  for (let run = 0; run < runs; run++) {
    await until(() => !standby.isRunning, 20);
    standby.start(primary);
    emitter.emit({ kind: 'handover', ms: await handOver(primary, standby) } satisfies HandoverRecord);
    [primary, standby] = [standby, primary];
  }
  await until(() => !standby.isRunning, 20);
  emitter.emit({ kind: 'ended' } satisfies HandoverRecord);
} finally {
  for (const server of [primary, standby]) server.remove();
  emitter.end();
}

/** @returns the time from the request for a shutdown until the first write on `target`, in ms */
async function handOver(source: PlainServer, target: PlainServer): Promise<number> {
  const [old, next] = await Promise.all([source.connect(), target.connect()]);
  try {
    await prepare(old, next);
    await checkpointUnderLoad(source, old);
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
    await next.query(`insert into ${tables.load} values (0, 0)`);
    return machineClock() - began;
  } finally {
    await Promise.all([old.end(), next.end()]);
  }
}

async function createDatabase(server: PlainServer): Promise<void> {
  const client = await server.connect('postgres');
  await client.query('create role app login');
  await client.query('create database app owner app');
  await client.end();
}

/** Makes two checkpoints while the clients write, as a switchover does, and then stops the clients. */
async function checkpointUnderLoad({ port }: PlainServer, connection: Client): Promise<void> {
  const target = { name: 'primary', host: '127.0.0.1', port, clients: config.clients };
  const load: LoadConfig = {
    targets: [target],
    table: tables.load,
    rate: config.rate,
    seconds: longestSecondsPerRun,
    statementTimeoutMs: longestSecondsPerRun * 1_000,
  };
  const records: LoadRecord[] = [];
  const clients = Array.from(
    { length: target.clients },
    (_, number) => new LoadClient(number, target, load, (record) => records.push(record)),
  );
  const stop = new AbortController();
  const writing = Promise.all(clients.map((client) => client.run(stop.signal)));
  try {
    await delay(leadMs, undefined, { signal });
    await connection.query('checkpoint');
    await connection.query('checkpoint');
  } finally {
    stop.abort();
    await writing;
  }
  const failure = records.find((record) => record.kind === 'failure');
  if (failure !== undefined) throw new Error(`a client could not write: ${failure.message}`);
}

/** Creates the tables. A standby that has diverged in the run before never replays that. */
async function prepare(old: Client, next: Client): Promise<void> {
  await old.query(schemaOf(config.tables));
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
