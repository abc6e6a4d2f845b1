import { setTimeout as delay } from 'node:timers/promises';
import { chart, type Mark } from '../bench/demo/chart.js';
import { machineClock } from '../bench/common/clock.js';
import { LoadClient } from '../bench/inside/load-client.js';
import { longestGap, longestWait, lostAndDoubt, mostPerClient } from '../bench/common/measure.js';
import type { LoadConfig, LoadRecord } from '../bench/load/records.js';
import type { Cluster } from './cluster.js';

export interface Experience {
  readonly errors: number;
  /** The highest number of errors that a single client saw. */
  readonly errorsPerClient: number;
  /** The number of acknowledged rows that are missing. */
  readonly lost: number;
  /** How long the slowest write took, in milliseconds. */
  readonly longestWait: number;
  /** A text chart of the writes before, during and after the longest interruption. */
  readonly chart: readonly string[];
}

/** The number of clients. */
export const count = 6;
/** How many rows each client tries to write per second. */
export const rate = 50;
const table = 'demo';
/** How long the clients write after a switchover or a crash, before their results are collected. */
const settleMs = 1_000;
/** How much time the chart shows on each side of the longest gap between writes. */
const marginMs = 300;

/** Clients that write through PgBouncer. They never retry a failed write. */
export class Clients {
  readonly #cluster: Cluster;
  readonly #records: LoadRecord[] = [];
  readonly #stop = new AbortController();

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  async start(): Promise<void> {
    await this.#cluster.askAsClient(`CREATE TABLE ${table} (id bigint PRIMARY KEY, client int)`);
    const { host, port, password } = this.#cluster.pgbouncer;
    // The clients use the `pg` driver, which reads PGPASSWORD.
    process.env['PGPASSWORD'] = password;
    const config: LoadConfig = {
      ...{ targets: [{ name: 'app01', host, port, clients: count }], table },
      ...{ seconds: 0, rate, statementTimeoutMs: 60_000 },
    };
    const clients = config.targets.flatMap((target) =>
      Array.from({ length: count }, (_, number) => {
        return new LoadClient(number, target, config, (record) => this.#records.push(record));
      }),
    );
    await Promise.all(clients.map((client) => client.connect()));
    for (const client of clients) void client.run(this.#stop.signal);
  }

  /** Returns what the clients have experienced since `event` (a switchover or a crash). */
  async since(event: Mark): Promise<Experience> {
    await delay(settleMs);
    const to = machineClock();
    const acks = this.#records.filter((record) => record.kind === 'ack');
    const failures = this.#records.filter((record) => record.kind === 'failure');
    const recent = failures.filter(({ done }) => done > event.at);
    const rows = await this.#cluster.askAsClient(`SELECT id FROM ${table}`);
    const { lost } = lostAndDoubt(acks, failures, new Set(rows.map(({ id }) => Number(id))));
    const gap = longestGap(acks, { from: event.at, to });
    const shown = { from: gap.from - marginMs, to: gap.to + marginMs };
    return {
      errors: recent.length,
      errorsPerClient: mostPerClient(recent),
      lost: lost.length,
      longestWait: longestWait([...acks.filter(({ done }) => done > event.at), ...recent]),
      chart: chart([{ title: 'rows written per 0.1 s', times: acks.map(({ done }) => done) }], shown, [
        event,
      ]),
    };
  }

  stop(): void {
    this.#stop.abort();
  }
}
