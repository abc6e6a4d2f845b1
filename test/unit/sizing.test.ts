import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir, totalmem } from 'node:os';
import { dirname, join } from 'node:path';
import { it } from 'node:test';
import {
  bytesIn,
  exceedsMemory,
  loweredFor,
  settingsFor,
  tuned,
} from '../../src/domain/operations/sizing.js';
import { configurationOf, EMPTY_SPEC, withMember } from '../../src/domain/operations/spec.js';
import { memoryWithHugePages, usableMemory } from '../../src/util/memory.js';

const [MB, GB] = [1_024 ** 2, 1_024 ** 3];
const large = { memory: 256 * GB, processors: 32, walDisk: 4_096 * GB };
const small = { memory: GB, processors: 1, walDisk: 300 * MB };

it('the settings follow the host, within bounds', () => {
  const names = ['shared_buffers', 'work_mem', 'max_wal_size', 'min_wal_size', 'autovacuum_max_workers'];
  assert.deepEqual(
    names.map((name) => settingsFor(large)[name]),
    ['64GB', '64MB', '32GB', '2GB', '8'],
  );
  assert.deepEqual(
    names.map((name) => settingsFor(small)[name]),
    ['256MB', '4MB', '64MB', '32MB', '3'],
  );
});

it("buffers that were chosen for twice the memory are too large, but an administrator's bold ones are not", async () => {
  const exceeds = (memory: number, settings: Record<string, string>): Promise<boolean> =>
    exceedsMemory(memory, (name) => Promise.resolve(settings[name]));
  const chosen = settingsFor(large);
  assert.deepEqual(
    await Promise.all([256, 192, 128, 80, 64].map((gigabytes) => exceeds(gigabytes * GB, chosen))),
    [false, false, true, true, true],
  );
  assert.equal(await exceeds(large.memory, { ...chosen, shared_buffers: '200GB' }), false);
  assert.equal(await exceeds(large.memory, { ...chosen, shared_buffers: '240GB' }), true);
  assert.equal(await exceeds(3 * GB, { shared_buffers: '2GB', effective_cache_size: '524288' }), false);
  assert.equal(await exceeds(GB, {}), false);
});

it('a number without a unit has the unit of its setting', () => {
  const sizes = [
    bytesIn('shared_buffers', '131072'),
    bytesIn('max_wal_size', '1024'),
    bytesIn('work_mem', '1048576'),
    bytesIn('work_mem', '1.0 GB'),
  ];
  assert.deepEqual(sizes, [GB, GB, GB, GB]);
});

it('a smaller host lowers only what is set, is higher, and belongs to a scarce resource', () => {
  const settings = { shared_buffers: '64GB', work_mem: '1MB', max_wal_size: '32GB' };
  assert.deepEqual(loweredFor(settings, { ...large, memory: 8 * GB }), { shared_buffers: '2GB' });
  assert.deepEqual(loweredFor(settings, { ...large, walDisk: 40 * GB }), { max_wal_size: '4GB' });
  assert.deepEqual(loweredFor(settings, { ...large, memory: 192 * GB }), {});
});

it('a host like the others keeps a bold value of the administrator', () => {
  assert.deepEqual(loweredFor({ shared_buffers: '180GB' }, { ...large, memory: 252 * GB }, large), {});
});

it('tuning follows hosts that have grown or are small, and keeps other settings', () => {
  const before = withMember({ ...EMPTY_SPEC, settings: { jit: 'off' } }, 'a', {
    settings: { shared_buffers: '1GB', lock_timeout: '1s' },
  });
  const spec = tuned(before, new Map(Object.entries({ a: large, b: small })));
  assert.deepEqual(configurationOf(spec, 'a').settings, {
    ...settingsFor(large),
    jit: 'off',
    lock_timeout: '1s',
  });
  assert.equal(configurationOf(spec, 'b').settings['shared_buffers'], '256MB');
});

it('the memory is the lowest limit of any cgroup above the process, and huge pages only raise what a setting may ask for', async (t) => {
  const root = mkdtempSync(join(tmpdir(), 'pgcm-memory-'));
  t.after(() => rmSync(root, { recursive: true }));
  for (const [file, text, expected] of [
    ['proc/self/cgroup', '4:memory:/old\n0::/a/b', totalmem()],
    ['sys/fs/cgroup/a/b/memory.max', 'max', totalmem()],
    ['sys/fs/cgroup/a/memory.max', 300 * MB, 300 * MB],
    ['sys/fs/cgroup/memory.high', 200 * MB, 200 * MB],
    ['sys/fs/cgroup/memory/old/memory.limit_in_bytes', 100 * MB, 100 * MB],
    ['proc/meminfo', 'Hugetlb:    2048 kB', 100 * MB],
  ] as const) {
    mkdirSync(dirname(join(root, file)), { recursive: true });
    writeFileSync(join(root, file), `${text}\n`);
    assert.equal(await usableMemory(root), expected, file);
  }
  assert.equal(await memoryWithHugePages(root), 102 * MB);
});
