import assert from 'node:assert/strict';
import { setTimeout as delay } from 'node:timers/promises';
import type { Client } from 'pg';
import { eventually } from '../support/eventually.js';
import type { NativeMember } from './native-member.js';

/** A client that writes one row after another, on whichever member accepts writes. */
export class Writer {
  readonly #members: () => readonly NativeMember[];
  readonly #acknowledged: number[] = [];
  readonly #stop = new AbortController();
  readonly #running: Promise<void>;

  /** Creates an empty table, and starts a client that writes to this table. It waits `pause` ms after each row. */
  static async start(
    primary: NativeMember,
    members: () => readonly NativeMember[],
    pause = 0,
  ): Promise<Writer> {
    await primary.ask('CREATE TABLE IF NOT EXISTS written (n int PRIMARY KEY)');
    await primary.ask('TRUNCATE written');
    return new Writer(members, pause);
  }

  private constructor(members: () => readonly NativeMember[], pause: number) {
    this.#members = members;
    this.#running = this.#run(pause);
  }

  async #run(pause: number): Promise<void> {
    let next = 1;
    while (!this.#hasEnded()) {
      for (const member of this.#members()) {
        const client = member.client(5_000);
        try {
          await client.connect();
          for (; !this.#hasEnded(); next += 1) {
            await client.query(`INSERT INTO written VALUES (${next})`);
            this.#acknowledged.push(next);
            if (pause > 0) await delay(pause);
          }
        } catch {
          // The INSERT may have committed despite the error. Use the next number to avoid a duplicate key.
          next += 1;
        }
        await close(client);
      }
    }
  }

  #hasEnded(): boolean {
    return this.#stop.signal.aborted;
  }

  /** Waits until the client has written `count` more rows. */
  async writes(count = 20): Promise<void> {
    const wanted = this.#acknowledged.length + count;
    await eventually(() => this.#acknowledged.length >= wanted, {
      limit: 60_000,
      what: `the client writes ${count} more rows`,
    });
  }

  /** Stops the client, and checks that the given primary has every acknowledged row. */
  async lostNothing(primary: NativeMember): Promise<void> {
    await this.stop();
    const found = new Set((await primary.ask('SELECT array_agg(n) FROM written')) as readonly number[]);
    const lost = this.#acknowledged.filter((n) => !found.has(n));
    assert.deepEqual(lost, [], `${primary.name} has lost acknowledged rows`);
  }

  async stop(): Promise<void> {
    this.#stop.abort();
    await this.#running;
  }
}

async function close(client: Client): Promise<void> {
  await client.end().catch(() => undefined);
}
