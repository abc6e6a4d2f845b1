import assert from 'node:assert/strict';
import type { Client } from 'pg';
import { eventually } from '../support/eventually.js';
import type { NativeMember } from './native-member.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';

const ROWS = 'SELECT array_agg(n ORDER BY n) AS rows FROM written';

/** A PostgreSQL outside of the cluster that subscribes to the table of a `Writer`, as the manual describes. */
export class Subscriber {
  readonly #server: PostgresServer;
  readonly #client: Client;

  private constructor(server: PostgresServer, client: Client) {
    this.#server = server;
    this.#client = client;
  }

  static async start(): Promise<Subscriber> {
    const server = await startPostgres({ settings: { wal_retrieve_retry_interval: '200ms' } });
    return new Subscriber(server, await server.connect());
  }

  async subscribe(primary: NativeMember): Promise<void> {
    await primary.ask(`CREATE ROLE cdc LOGIN REPLICATION PASSWORD 'secret' IN ROLE pg_read_all_data`);
    await primary.ask('CREATE PUBLICATION everything FOR TABLE written');
    const { stdout } = await primary.pgcm('show-uri', '--uri-dbname', 'postgres');
    // Without a timeout, PostgreSQL does not get rid of a frozen subscriber by itself.
    const uri = `${stdout.trim()}&user=cdc&password=secret&options=-c%20wal_sender_timeout%3D0`;
    await this.#client.query('CREATE TABLE written (n int PRIMARY KEY)');
    await this.#client.query(
      `CREATE SUBSCRIPTION capture CONNECTION '${uri}' PUBLICATION everything WITH (failover = true)`,
    );
  }

  async unsubscribe(): Promise<void> {
    await this.#client.query('DROP SUBSCRIPTION capture');
  }

  async has(n: number): Promise<boolean> {
    return (await this.#client.query('SELECT FROM written WHERE n = $1', [n])).rowCount === 1;
  }

  async receives(n: number): Promise<void> {
    await eventually(() => this.has(n), { limit: 60_000, every: 50, what: `the subscriber has row ${n}` });
  }

  /** Writes the row `last`, and compares all rows when it has arrived. Nobody else may write meanwhile. */
  async equals(primary: NativeMember, last: number): Promise<void> {
    await primary.ask(`INSERT INTO written VALUES (${last})`);
    await this.receives(last);
    const { rows } = await this.#client.query<{ rows: unknown }>(ROWS);
    assert.deepEqual(rows[0]?.rows, await primary.ask(ROWS));
  }

  /** Freezes the process that applies the changes. @returns a function that lets it continue */
  async freeze(): Promise<() => void> {
    const { rows } = await this.#client.query<{ pid: number }>('SELECT pid FROM pg_stat_subscription');
    const pid = rows[0]?.pid ?? assert.fail('the subscription has no worker');
    process.kill(pid, 'SIGSTOP');
    return () => void process.kill(pid, 'SIGCONT');
  }

  async stop(): Promise<void> {
    await this.#client.end();
    await this.#server.stop();
  }
}
