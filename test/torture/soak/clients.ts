/** The torture test's writers on installed hosts. All use a PgBouncer, because a switchover ends direct connections. */
import { readFileSync } from 'node:fs';
import { copyProgram } from '../../../bench/installed/equip.js';
import type { Hosts } from '../../../playground/hosts/hosts.js';
import { readmeHosts } from '../../../playground/hosts/installed.js';
import { sql } from '../../acceptance/installed-cluster.js';
import type { WriterRecord, WritersConfig } from '../records.js';
import { createTables, rate, table, throughBouncersMs } from '../writers.js';

const RECORDS = '/root/writes.jsonl';

/** @param seconds when the writers stop by themselves */
export async function startWriters(hosts: Hosts, seconds: number): Promise<void> {
  await sql(hosts, 'app1', createTables);
  await copyProgram(hosts, 'test/torture/inside/writers-main', 'app1', '/root/writers.mjs');
  const targets = Object.entries(readmeHosts).map(([name, address]) => ({
    name,
    hosts: [{ host: name === 'app1' ? 'localhost' : address, port: 6432 }],
    clients: 2,
    timeoutMs: throughBouncersMs,
  }));
  const config: WritersConfig = { targets, table, seconds, rate };
  await hosts.check(
    'app1',
    `systemd-run --unit writers -p StandardOutput=file:${RECORDS} -p StandardError=journal -E PGPASSFILE=/etc/pgcm/app.pgpass ` +
      `/usr/lib/pgcm/bin/node /root/writers.mjs '${JSON.stringify(config)}'`,
  );
}

/**
 * @param file gets a copy of the records
 * @throws if the writers have ended too early
 */
export async function stopWriters(hosts: Hosts, file: string): Promise<readonly WriterRecord[]> {
  await hosts.check('app1', 'systemctl is-active writers && systemctl stop writers');
  await hosts.fetch('app1', RECORDS, file);
  const lines = readFileSync(file, 'utf8').trim().split('\n');
  return lines.map((line) => JSON.parse(line) as WriterRecord);
}

export async function storedRows(hosts: Hosts): Promise<ReadonlySet<number>> {
  return new Set((await sql(hosts, 'app1', `select id from ${table}`)).split('\n').map(Number));
}
