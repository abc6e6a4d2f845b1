import { setTimeout as delay } from 'node:timers/promises';
import type { Client } from 'pg';
import { eventually } from '../../support/eventually.js';
import type { NativeMember } from '../native-member.js';

const CLIENTS_PER_MEMBER = 3;

export async function idsOn(member: NativeMember): Promise<ReadonlySet<number>> {
  return new Set((await member.ask('SELECT array_agg(id) FROM written')) as readonly number[] | null);
}

/** Clients on every member, which insert rising ids into the table `written` whenever that member lets them. */
export class Writers {
  /** When each id was acknowledged, as by `performance.now()`. */
  readonly acknowledged = new Map<number, number>();
  lastSent = 0;
  /** The milliseconds between two commits of a client. */
  pause = 20;
  readonly #clients = new Set<Client>();
  #running: readonly Promise<void>[] = [];
  #isStopped = false;

  start(members: readonly NativeMember[]): void {
    this.#running = members.flatMap((member) =>
      Array.from({ length: CLIENTS_PER_MEMBER }, () => this.#run(member)),
    );
  }

  async #run(member: NativeMember): Promise<void> {
    while (!this.#isStopped) {
      // No timeout: each abandoned commit would keep a connection of the server.
      const client = member.client(0);
      await this.#write(client).catch(() => undefined);
      this.#clients.delete(client);
      await client.end();
      await delay(300);
    }
  }

  async #write(client: Client): Promise<void> {
    // A commit that returns with a warning has not waited for its standby.
    let warnings = 0;
    client.on('notice', () => (warnings += 1));
    await client.connect();
    this.#clients.add(client);
    while (!this.#isStopped && (await client.query('SELECT WHERE pg_is_in_recovery()')).rowCount === 1)
      await delay(200);
    while (!this.#isStopped) {
      const [id, before] = [(this.lastSent += 1), warnings];
      await client.query(`INSERT INTO written VALUES (${id})`);
      if (warnings === before) this.acknowledged.set(id, performance.now());
      await delay(this.pause);
    }
  }

  /** When the first id above this one was acknowledged. */
  firstAfter(id: number): number | undefined {
    return [...this.acknowledged].find(([one]) => one > id)?.[1];
  }

  async write(count: number): Promise<void> {
    const wanted = this.acknowledged.size + count;
    await eventually(() => this.acknowledged.size >= wanted, {
      limit: 30_000,
      every: 20,
      what: 'clients write',
    });
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all([...[...this.#clients].map((client) => client.end()), ...this.#running]);
  }
}
