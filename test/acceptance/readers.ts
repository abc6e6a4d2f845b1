import assert from 'node:assert/strict';
import type { RunResult } from '../../playground/exec.js';
import type { Hosts } from '../../playground/hosts/hosts.js';

/** Two clients on app1 that read the table of its `Writers`: one through the pooled endpoint, one through the read-only one. */
export class Readers {
  readonly #hosts: Hosts;
  readonly #outputs: readonly Promise<RunResult>[];

  constructor(hosts: Hosts) {
    this.#hosts = hosts;
    // \watch ends at the first error.
    this.#outputs = ['6432', '6434'].map((port) =>
      hosts.run(
        'app1',
        `echo 'select max(id) from written_on_app1 \\watch 0.1' >/run/read-${port}.sql && echo $$ >/run/reader-${port}.pid && ` +
          `exec env PGPASSFILE=/etc/pgcm/app.pgpass psql -XAtq -h localhost -p ${port} -U app app -f /run/read-${port}.sql`,
        { timeoutMs: 1_800_000 },
      ),
    );
  }

  /** Stops the clients. Fails if one has seen an error, or no more than `newRows` different rows. */
  async stopAndCheck(newRows = 100): Promise<void> {
    const { status } = await this.#hosts.run('app1', 'kill $(cat /run/reader-*.pid)');
    for (const { stdout, stderr } of await Promise.all(this.#outputs)) {
      assert.doesNotMatch(stdout + stderr, /psql|error|fatal/i, stderr + stdout.slice(-500));
      assert.ok(new Set(stdout.split('\n')).size > newRows, 'the reader has seen few new rows');
    }
    assert.equal(status, 0, 'a reader has ended early');
  }
}
