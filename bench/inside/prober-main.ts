/**
 * Runs on the client host. Connects directly to one PostgreSQL server, and repeatedly checks if it accepts writes.
 * Usage: prober-main.js CONFIG (ProbeConfig as JSON)
 */
import { setTimeout as delay } from 'node:timers/promises';
import { Client } from 'pg';
import { machineClock } from '../common/clock.js';
import type { ProbeConfig, ProbeRecord } from '../load/records.js';
import { Emitter, stopSignal } from './emit.js';
import { ssl } from './tls.js';

const config = JSON.parse(process.argv[2] ?? '') as ProbeConfig;
const stop = stopSignal(config.seconds);
const emitter = new Emitter();
let [looks, longestGap] = [0, 0];
let last: ProbeRecord['kind'] | undefined;
let connection: Client | undefined;

let begun = machineClock();
while (!stop.aborted) {
  const record = await look();
  looks++;
  if (record.kind !== last) emitter.emit(record);
  last = record.kind;
  const ended = machineClock();
  // Pause for at least as long as the check took, so that the checks do not slow down a server that is being promoted.
  const pause = Math.max(begun + config.intervalMs - ended, ended - begun);
  await delay(pause, undefined, { signal: stop }).catch(() => undefined);
  const now = machineClock();
  longestGap = Math.max(longestGap, now - begun);
  begun = now;
}
emitter.emit({ kind: 'ended', looks, longestGap });
emitter.end();
await connection?.end().catch(() => undefined);

async function look(): Promise<ProbeRecord> {
  try {
    connection ??= await connect();
    const { rows } = await connection.query<{ recovering: boolean }>(
      'select pg_is_in_recovery() as recovering',
    );
    if (rows[0]?.recovering !== false) return { kind: 'recovery', at: machineClock() };
    // Insert only when the server has just become writable. The benchmark needs only the time of this first insert.
    if (last !== 'writable') await connection.query(`insert into ${config.table} default values`);
    return { kind: 'writable', at: machineClock() };
  } catch (error) {
    const message = error instanceof Error ? error.message : String(error);
    void connection?.end().catch(() => undefined);
    connection = undefined;
    return { kind: 'unreachable', at: machineClock(), message };
  }
}

async function connect(): Promise<Client> {
  const { host, port, timeoutMs = 1_000 } = config;
  const client = new Client({
    host,
    port,
    user: 'app',
    database: 'app',
    ssl,
    // Otherwise a switchover would wait for this reader to leave its target.
    application_name: 'pgcm',
    connectionTimeoutMillis: timeoutMs,
    query_timeout: timeoutMs,
  });
  // Without this listener, a lost connection would crash the program. The next check notices the loss.
  client.on('error', () => undefined);
  await client.connect();
  return client;
}
