import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { describe, it } from 'node:test';
import { kernelSupplies } from '../../src/adapters/postgres/checkup/supplies.js';
import type { Supply } from '../../src/domain/checks/checkup.js';
import { judge, on } from '../fakes/checkup-cases.js';

function suppliesWith(files: Readonly<Record<string, string>>): readonly string[] {
  const root = mkdtempSync(join(tmpdir(), 'pgcm-supplies-'));
  try {
    for (const [path, text] of Object.entries(files)) {
      mkdirSync(dirname(join(root, path)), { recursive: true });
      writeFileSync(join(root, path), text);
    }
    return kernelSupplies(7, root).map(({ of, place, used, limit }) => `${of} ${place} ${used}/${limit}`);
  } finally {
    rmSync(root, { recursive: true });
  }
}

describe('what can run out besides disk space', () => {
  it('has the limits of each cgroup above PostgreSQL, in both versions of cgroups', () => {
    for (const [line, mount] of [
      ['0::/a.slice/b.service\n', 'sys/fs/cgroup'],
      ['8:pids:/a.slice/b.service\n0::/\n', 'sys/fs/cgroup/pids'],
    ] as const) {
      const files = {
        'proc/7/cgroup': line,
        ...{
          [`${mount}/a.slice/b.service/pids.current`]: '40\n',
          [`${mount}/a.slice/b.service/pids.max`]: 'max\n',
        },
        ...{ [`${mount}/a.slice/pids.current`]: '95\n', [`${mount}/a.slice/pids.max`]: '100\n' },
      };
      assert.deepEqual(suppliesWith(files), ['processes /a.slice 95/100']);
    }
  });

  it("has the kernel's limits, and counts only the threads of PostgreSQL's user for its own", () => {
    const files = {
      'proc/loadavg': '0.1 0.2 0.3 2/300 4711\n',
      'proc/sys/kernel/pid_max': '32768\n',
      'proc/sys/fs/file-nr': '900\t0\t1000\n',
      'proc/7/limits': 'Max processes             50                   50                   processes\n',
      'proc/7/status': 'Uid:\t101\t101\nThreads:\t1\n',
      'proc/8/status': 'Uid:\t101\t101\nThreads:\t11\n',
      'proc/9/status': 'Uid:\t0\t0\nThreads:\t288\n',
    };
    assert.deepEqual(suppliesWith(files), [
      'open-files fs.file-max 900/1000',
      'processes kernel.pid_max 300/32768',
      'processes LimitNPROC 12/50',
    ]);
    assert.deepEqual(suppliesWith({ 'proc/sys/fs/file-nr': '900\t0\t9223372036854775807\n' }), []);
  });

  const levels: readonly (readonly [Supply['of'], number, number, string | undefined])[] = [
    ['inodes', 890, 1_000, undefined],
    ['inodes', 910, 1_000, 'notice'],
    ['inodes', 990, 1_000, 'forbids'],
    ['inodes', 96e6, 100e6, 'notice'],
    ['processes', 85, 100, 'notice'],
    ['processes', 95, 100, 'forbids'],
    ['open-files', 95, 100, 'forbids'],
    ['multixact-members', 55, 100, undefined],
    ['unknown', 100, 100, undefined],
  ];
  for (const [of, used, limit, weight] of levels)
    it(`${of}, ${used} of ${limit}: ${weight ?? 'nothing'}`, async () => {
      const { status } = await judge(on('pg01', {}, { supplies: [{ of, place: '/a', used, limit }] }));
      assert.equal(status.find(({ code }) => code === `${of}-run-out`)?.weight, weight);
    });
});
