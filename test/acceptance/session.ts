import type { ChildProcess } from 'node:child_process';
import type { Playground } from '../../playground/client.js';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { eventually } from '../support/eventually.js';

/**
 * A client connection that stays open: psql runs on a host of the playground, and reads statements from stdin. If
 * psql loses its connection, it prints an error, which tests can read from `errors`.
 */
export class Session {
  #output = '';
  #errors = '';
  #count = 0;
  #hasEnded = false;

  private constructor(private readonly psql: ChildProcess) {
    psql.stdout?.setEncoding('utf8').on('data', (chunk: string) => (this.#output += chunk));
    psql.stderr?.setEncoding('utf8').on('data', (chunk: string) => (this.#errors += chunk));
    psql.once('close', () => (this.#hasEnded = true));
  }

  /** @param bouncer the host whose PgBouncer the client uses */
  static async open(playground: Playground, bouncer: string, database = 'app'): Promise<Session> {
    const url = `host=${bouncer} port=6432 dbname=${database} user=app connect_timeout=10`;
    return new Session(await playground.spawn('client01', ['psql', '-XAtq', url]));
  }

  /** Opens a session on an installed host. Its errors have their SQLSTATE. */
  static on(hosts: Hosts, host: string, connection: string): Session {
    return new Session(hosts.spawnPiped(host, ['psql', '-XAtq', '--set=VERBOSITY=verbose', connection]));
  }

  /** All errors that psql has printed so far. */
  get errors(): string {
    return this.#errors;
  }

  /** Sends statements, and waits for their output, or for the end of psql. */
  async query(sql: string): Promise<string> {
    await this.send(sql);
    const mark = `--done-${this.#count}--`;
    await eventually(() => this.#output.includes(mark) || this.#hasEnded, {
      limit: 60_000,
      what: `psql has received the answer to this statement: ${sql}`,
    });
    const [answer = '', rest = ''] = this.#output.split(`${mark}\n`);
    this.#output = rest;
    return answer.trim();
  }

  /** Sends statements without waiting for their answer. */
  send(sql: string): Promise<void> {
    this.#count += 1;
    return new Promise((resolve, reject) => {
      this.psql.stdin?.write(`${sql};\n\\echo --done-${this.#count}--\n`, (error) =>
        error ? reject(error) : resolve(),
      );
    });
  }

  close(): void {
    this.psql.stdin?.end();
  }

  [Symbol.dispose](): void {
    this.close();
  }
}
