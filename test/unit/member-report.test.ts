import assert from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { buildId } from '../../src/util/version.js';
import type { MemberReport } from '../../src/domain/cluster/coordination.js';
import { memberReport, serialiseReport } from '../../src/adapters/etcd/stores/cluster/coordination-store.js';

const report: MemberReport = {
  ...{ name: 'pg01', state: 'standby', primaryOf: 0, streams: true, record: 3 },
  ...{ position: 0n, asks: 0, answers: 0, doing: 'follows pg02' },
};

const stored = (value: MemberReport): MemberReport =>
  memberReport.parse(Buffer.from(serialiseReport(value)), '/key');

describe('the report of a member', () => {
  it('is valid with and without the fields that version 0.1.0 does not have', () => {
    assert.deepEqual(stored(report), report);
    const full = { ...report, build: '1f2e3d', unfit: 'replay is paused', problem: 'FATAL: no space' };
    assert.deepEqual(stored(full), full);
  });

  it('stays within the size that version 0.1.0 reads, whatever its texts contain', () => {
    for (const character of ['x', '"', 'я', '語', '😀']) {
      const long = character.repeat(2_000);
      const full = { ...report, build: '1f2e3d', doing: long, unfit: long, problem: long };
      assert.ok(Buffer.byteLength(serialiseReport(full)) <= 4_096, `too large with ${character}`);
      assert.ok(stored(full).problem?.startsWith(character.repeat(150)), `too short with ${character}`);
    }
  });
});

describe('the ID of the build', () => {
  it('comes from build.json, and is "unknown" if that file is missing or damaged', async (t) => {
    const folder = await mkdtemp(join(tmpdir(), 'pgcm-build-'));
    t.after(() => rm(folder, { recursive: true }));
    const file = join(folder, 'build.json');
    assert.equal(await buildId(file), 'unknown');
    for (const [text, id] of [
      ['{"id": "1f2e3d"}', '1f2e3d'],
      ['{"id": 7}', 'unknown'],
      ['null', 'unknown'],
      ['{', 'unknown'],
    ] as const) {
      await writeFile(file, text);
      assert.equal(await buildId(file), id);
    }
  });
});
