import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { NativeCluster } from '../native-cluster.js';
import { becomeServerUser } from '../server-process.js';
import { Judge } from './judge.js';
import { Scene } from './scene.js';
import { nameOf, type Row } from './table.js';

async function run(row: Row): Promise<void> {
  const scene = new Scene(row, await NativeCluster.prepare());
  const judge = new Judge(scene);
  try {
    await scene
      .play()
      .then(() => judge.follow())
      .catch((error: unknown) => judge.complaints.add(String(error)));
    const complaints = [...judge.complaints].join('; ');
    const verdict = complaints === '' ? 'ok' : `FAILED: ${complaints.replaceAll(/\s+/g, ' ')}`;
    process.stdout.write(`# crash: ${nameOf(row)} | ${judge.line} | ${verdict}\n`);
    if (complaints !== '') assert.fail(`${complaints}\n${await scene.story()}`);
  } finally {
    await scene.remove();
  }
}

/** Declares one test for each row. Two run at a time, because a row mostly waits. */
export function sweep(rows: readonly Row[]): void {
  assert.notEqual(rows.length, 0, 'no row of the crash sweep is chosen');
  becomeServerUser();
  describe('a crash erases no acknowledged row, and causes no needless outage', { concurrency: 2 }, () => {
    for (const row of rows) it(nameOf(row), () => run(row));
  });
}
