import { machineClock } from '../../bench/common/clock.js';
import { InsideProgram } from '../../bench/load/inside-program.js';
import { asPostgres } from '../../playground/cluster.js';
import { native } from '../../playground/clusters/native.js';
import type { Cluster } from '../acceptance/cluster.js';
import { oldRows } from './changed-pages.js';
import {
  sessionRole,
  type Acknowledged,
  type WriterRecord,
  type WritersConfig,
  type WriterTarget,
} from './records.js';

export const table = 'torture';
export const rate = 6;
const startMs = 20_000;
const stopMs = 15_000;
/**
 * A client that writes through PgBouncer gives up after this timeout, and reconnects. Otherwise it could wait in
 * PgBouncer for much longer, and the test would notice too late that the cluster has recovered.
 */
export const throughBouncersMs = 12_000;
const directlyMs = 5_000;

/** Each row contains the address and the timeline of the server that wrote the row. */
export const createTables = `create table ${table} (
  id bigint primary key, client int not null, applied int not null default 1,
  server text not null default host(inet_server_addr()),
  timeline text not null default substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8));
alter table ${table} owner to app;
create table ${oldRows} as select id, 0 as v from generate_series(1, 20000) as id`;

const createRole = `create role ${sessionRole} role app; grant select, insert, update on ${table} to ${sessionRole}`;

/**
 * The clients that insert rows during the torture test. The test injects no faults on their host. Some clients are
 * pooled, some have sessions with state, and the others connect to PostgreSQL directly.
 */
export class Writers {
  private constructor(
    private readonly cluster: Cluster,
    private readonly targets: readonly WriterTarget[],
    private readonly program: InsideProgram<WriterRecord>,
  ) {}

  static async start(cluster: Cluster, seconds: number): Promise<Writers> {
    const primary = await cluster.primary();
    await cluster.output(
      primary,
      ...asPostgres('psql', '-X', '-q', '-d', 'app', '-c', `${createTables}; ${createRole}`),
    );
    const hosts = await cluster.playground.hosts();
    const direct = hosts.filter(({ kind }) => kind === 'postgres');
    const through = (what: string, port: number, keepsState: boolean): readonly WriterTarget[] =>
      hosts
        .filter(({ kind }) => kind !== 'client')
        .map(({ name, address }) => ({
          name: `${what} on ${name}`,
          hosts: [{ host: address, port }],
          ...{ clients: 1, timeoutMs: throughBouncersMs, keepsState },
        }));
    const targets: readonly WriterTarget[] = [
      ...through('PgBouncer', 6432, false),
      ...(cluster.playground.cluster === native ? through('the session endpoint', 6433, true) : []),
      {
        name: 'PostgreSQL',
        hosts: direct.map(({ address }) => ({ host: address, port: 5432 })),
        clients: 4,
        timeoutMs: directlyMs,
      },
    ];
    const config: WritersConfig = { targets, table, seconds, rate };
    const program = await InsideProgram.start<WriterRecord>(
      cluster.playground,
      'test/torture/inside/writers-main',
      config,
    );
    await program.reached('started', AbortSignal.timeout(startMs));
    return new Writers(cluster, targets, program);
  }

  get records(): readonly WriterRecord[] {
    return this.program.records;
  }

  acknowledged(): readonly Acknowledged[] {
    return this.program.records.filter((record) => record.kind === 'acknowledged');
  }

  count(kind: WriterRecord['kind']): number {
    return this.program.records.filter((record) => record.kind === kind).length;
  }

  /** The address of the server that most recently acknowledged a write. */
  lastServer(): string | undefined {
    return this.program.records.findLast((record) => record.kind === 'acknowledged')?.server;
  }

  hasAnswerSince(moment: number): boolean {
    return (this.program.records.findLast((record) => record.kind === 'acknowledged')?.done ?? 0) >= moment;
  }

  /**
   * Finds the clients with no acknowledged write in the last `withinMs`. For each of them, returns the name of the
   * service that it connects to, such as "PgBouncer on app01".
   */
  silent(withinMs: number): readonly string[] {
    return this.#without((record) => record.done, machineClock() - withinMs);
  }

  /**
   * Finds the clients with no acknowledged write since `moment`. A write counts only if the client sent it at `moment`
   * or later. The result has the same form as for `silent`.
   */
  notAnsweredSince(moment: number): readonly string[] {
    return this.#without((record) => record.sent, moment);
  }

  #without(timeOf: (record: Acknowledged) => number, since: number): readonly string[] {
    const heard = new Set<number>();
    for (let index = this.program.records.length - 1; index >= 0; index--) {
      const record = this.program.records[index];
      if (record?.kind !== 'acknowledged') continue;
      if (record.done < since) break;
      if (timeOf(record) >= since) heard.add(record.client);
    }
    const names = this.targets.flatMap(({ name, clients }) => Array.from({ length: clients }, () => name));
    return names.filter((_, client) => !heard.has(client));
  }

  /** The ids of the rows on this node that meet the condition. */
  async rowsOn(node: string, condition = 'true'): Promise<ReadonlySet<number>> {
    const query = `select id from ${table} where ${condition}`;
    const text = await this.cluster.output(node, ...asPostgres('psql', '-XAt', '-d', 'app', '-c', query));
    return new Set(text.split('\n').filter(Boolean).map(Number));
  }

  async stop(): Promise<void> {
    await this.program.stop(stopMs);
  }

  kill(): void {
    this.program.kill();
  }
}
