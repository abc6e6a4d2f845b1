/**
 * Runs on a Postgres node. Asks the local PostgreSQL a few times per second whether it accepts writes, and on which
 * timeline. Usage: sampler-main.js CONFIG (SamplerConfig as JSON)
 */
import { setTimeout as delay } from 'node:timers/promises';
import { Client } from 'pg';
import { machineClock } from '../../../bench/common/clock.js';
import { stopSignal } from '../../../bench/inside/emit.js';
import type { Sample, SamplerConfig } from '../samples.js';

const timeoutMs = 1_000;

const config = JSON.parse(process.argv[2] ?? '') as SamplerConfig;
// The first eight digits in the name of the current WAL file are the timeline. With `mustCommit`,
// pg_logical_emit_message() turns the query into a write, which must wait for the synchronous standby. So an old
// primary that has lost its standbys does not answer, and does not count as accepting writes.
const question = `select substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8) as timeline
  ${config.mustCommit ? `, pg_logical_emit_message(true, 'sampler', '')` : ''}
  where not pg_is_in_recovery()`;
const stop = stopSignal(config.seconds);
let connection: Client | undefined;
while (!stop.aborted) {
  const sample = await look();
  process.stdout.write(`${JSON.stringify(sample)}\n`);
  await delay(config.intervalMs, undefined, { signal: stop }).catch(() => undefined);
}
process.stdout.write(`${JSON.stringify({ kind: 'ended' })}\n`);
await connection?.end().catch(() => undefined);

async function look(): Promise<Sample> {
  const asked = machineClock();
  try {
    connection ??= await connect();
    const { rows } = await connection.query<{ timeline: string | null }>(question);
    const timeline = rows[0]?.timeline ?? undefined;
    const answered = machineClock();
    return timeline === undefined
      ? { kind: 'sample', asked, answered }
      : { kind: 'sample', asked, answered, timeline: Number.parseInt(timeline, 16) };
  } catch {
    // PostgreSQL does not answer, for example because it is down or starting. Connect again for the next sample.
    void connection?.end().catch(() => undefined);
    connection = undefined;
    return { kind: 'sample', asked, answered: machineClock() };
  }
}

async function connect(): Promise<Client> {
  const client = new Client({
    host: '/var/run/postgresql',
    user: 'postgres',
    database: 'postgres',
    connectionTimeoutMillis: timeoutMs,
    query_timeout: timeoutMs,
  });
  // Without this handler, a lost connection would crash this program. With the handler, only the next query fails.
  client.on('error', () => undefined);
  await client.connect();
  return client;
}
