import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { untilArchived } from '../../src/operations/backup/archive-end.js';
import { undelivered, untilLeft } from '../../src/operations/backup/spool-wait.js';
import { PLACEHOLDER } from '../../src/adapters/postgres/wal/histories.js';
import type { ServerOptions } from '../../src/adapters/postgres/options.js';
import { historyName, walFileName } from '../../src/adapters/postgres/wal/timeline-history.js';
import { WalSpool } from '../../src/adapters/postgres/archive/wal-spool.js';
import { mayUnspoolDelivered } from '../../src/domain/permits/unarchived-wal.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

const SIZE = 16n * 1024n ** 2n;
const { signal } = new AbortController();
const segment = (timeline: number, number: bigint): string => walFileName(timeline, number * SIZE, SIZE);

describe('the wait for the archive before a replay', () => {
  it('does not take the segment of the old timeline for the first one after a restore', async () => {
    const stored = [segment(1, 4n), segment(1, 5n), segment(17, 6n)];
    const list = (folder: string): Promise<ReadonlyMap<string, Date>> => {
      const names =
        folder === 'archive'
          ? stored.map((name) => name.slice(0, 16))
          : stored
              .filter((name) => folder.endsWith(name.slice(0, 16)))
              .map((name) => `${name}-${'0'.repeat(40)}.zst`);
      return Promise.resolve(new Map(names.map((name) => [name, new Date(0)])));
    };
    const line = {
      archives: ['archive'],
      timeline: 17,
      switches: [{ timeline: 1, position: 5n * SIZE + 800n }],
    };
    const arrival = delay(20).then(() => stored.push(segment(17, 5n)));
    await untilArchived({ list }, line, SIZE, [4n * SIZE, 6n * SIZE], signal);
    assert.ok(stored.includes(segment(17, 5n)));
    await arrival;
  });
});

describe('the wait for the spool', () => {
  const root = mkdtempSync(join(tmpdir(), 'pgcm-spool-wait-'));
  after(() => rmSync(root, { recursive: true }));

  async function spoolWith(files: Record<string, string>): Promise<[ServerOptions, WalSpool]> {
    const folder = mkdtempSync(join(root, 'member-'));
    const options = { stateDirectory: folder, dataDirectory: join(folder, 'data') } as ServerOptions;
    const spool = new WalSpool(options, '1');
    for (const [name, text] of Object.entries(files)) await spool.addText(name, text);
    return [options, spool];
  }

  it('covers the WAL and the history file of a restore, but not its placeholders', async () => {
    const [options, spool] = await spoolWith({
      [historyName(16)]: PLACEHOLDER,
      [historyName(17)]: '1\t0/5000320\tbefore 2020-01-01 00:00:00+00\n',
      [segment(17, 5n)]: '',
    });
    for (const name of [historyName(17), segment(17, 5n)]) {
      assert.ok((await undelivered(options, spool, 17)).includes(name));
      await spool.remove(mayUnspoolDelivered({ accepted: name }));
    }
    assert.deepEqual(await undelivered(options, spool, 17), []);
  });

  it('leaves a file to the spool that has it', async () => {
    const name = segment(17, 5n);
    const [, spool] = await spoolWith({ [name]: '' });
    assert.equal(await untilLeft(spool, segment(17, 6n), 0, signal), false);
    await assert.rejects(untilLeft(spool, name, 0, signal), /still waits/);
    const waiting = untilLeft(spool, name, 60_000, signal);
    await delay(50).then(() => spool.remove(mayUnspoolDelivered({ accepted: name })));
    await waiting;
    assert.deepEqual(await spool.names(), []);
  });
});
