import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { faultKinds } from '../torture/kinds.js';
import { mistakeKinds } from '../torture/mistake-schedule.js';
import type { TortureOptions } from '../torture/options.js';
import { torture } from '../torture/run.js';
import { Cluster } from './cluster.js';

// A short run of `npm run torture`. It is too short to inject every kind of fault.

const options: TortureOptions = {
  ...{
    minutes: 2,
    seed: 20,
    cluster: 'native',
    fencing: false,
    agent: 'pgcm',
    opener: undefined,
    mistakes: mistakeKinds,
    plant: undefined,
    keep: false,
  },
  ...{ out: join(tmpdir(), 'pgcm-torture'), name: 't-torture' },
};

test('no acknowledged row is lost in two minutes of random faults and mistakes', async () => {
  const cluster = await Cluster.up(options.name, { disks: 'losing', hasSessions: true });
  try {
    const lines: string[] = [];
    const { signal } = new AbortController();
    const { violations, figures, folder } = await torture(
      cluster,
      options,
      (line) => lines.push(line),
      signal,
    );
    assert.deepEqual(violations, [], `${violations.join('\n')}\n\n${lines.join('\n')}`);
    assert.ok(Number(figures['faults']) >= 6 * options.minutes, JSON.stringify(figures));
    assert.ok(Number(figures['kinds']) > faultKinds.length / 2, JSON.stringify(figures));
    assert.ok(Number(figures['kinds_of_mistakes']) > mistakeKinds.length / 2, JSON.stringify(figures));
    assert.ok(Number(figures['operations']) > 0, JSON.stringify(figures));
    assert.match(lines.join('\n'), /the restored backup has all \d+ acknowledged rows/);
    assert.ok(Number(figures['acknowledged']) > 1_000, JSON.stringify(figures));
    // A failed run does not reach this line, so its logs are kept.
    rmSync(folder, { recursive: true });
  } finally {
    await cluster.down();
  }
});
