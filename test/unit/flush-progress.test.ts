// A process that sleeps in the kernel without a wakeup, as in a syncfs before Linux 6.19. /proc and /sys are imitated.
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { it } from 'node:test';
import { effortOf } from '../../src/util/effort.js';

const DEVICES = { sda1: '8 1', sdb: '8 16', 'dm-0': '253 0', md0: '9 0', sdc: '8 32' } as const;
const MOUNTS = {
  root: '8:1 / / rw shared:1 - ext4 /dev/sda1',
  wal: '8:16 / /wal rw - xfs /dev/sdb',
  lvm: '253:0 / /lvm rw - ext4 /dev/mapper/vg-data',
  raid: '9:0 / /raid rw - ext4 /dev/md0',
  uncounted: '8:32 / /uncounted rw - ext4 /dev/sdc',
  btrfs: '0:40 / /btrfs rw - btrfs /dev/mapper/vg-data',
  nfs: '0:41 / /nfs rw - nfs4 filer:/data',
  overlay: '0:42 / /overlay rw - overlay overlay',
  fuse: '0:43 / /fuse rw - fuse.sshfs filer:',
  memory: '0:44 / /dev/shm rw - tmpfs tmpfs',
} as const;

interface Situation {
  readonly open: readonly (keyof typeof MOUNTS)[];
  readonly busy?: readonly (keyof typeof DEVICES)[];
  /** The host's dirty pages at each of the five readings. */
  readonly dirty?: readonly number[];
  readonly waitsIn?: string;
}

/** How often the gauge moves after its first reading. The process logs to the root disk. */
async function moves({
  open,
  busy = [],
  dirty,
  waitsIn = 'wb_wait_for_completion',
}: Situation): Promise<number> {
  const root = mkdtempSync(join(tmpdir(), 'pgcm-flush-'));
  const put = (path: string, ...lines: string[]): void => {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), lines.join('\n'));
  };
  const idOf = (mount: string): number => 20 + Object.keys(MOUNTS).indexOf(mount);
  put('proc/7/stat', '7 (sync) D 1 7 7 0 -1 0 0 0 0 0 1 1');
  put('proc/7/status', 'voluntary_ctxt_switches:\t3');
  put('proc/7/wchan', waitsIn);
  put('proc/7/mountinfo', ...Object.entries(MOUNTS).map(([name, line]) => `${idOf(name)} 1 ${line} rw`), '');
  put('sys/block/dm-0/dm/name', 'vg-data', '');
  // The first of its own files is a pipe, which has no mount.
  for (const [index, id] of [idOf('root'), 14, ...open.map(idOf)].entries())
    put(`proc/7/fdinfo/${index + 2}`, 'pos:\t0', `mnt_id:\t${id}`);
  const gauge = effortOf(() => [7], root);
  let mark = 0;
  for (let step = 0; step < 5; step += 1) {
    const sectorsOf = (name: string): number =>
      name === 'sdc' ? 0 : 100 + (busy.some((one) => one === name) ? step : 0);
    const line = ([name, number]: [string, string]): string =>
      `  ${number} ${name} ${step} 0 ${step} 0 5 0 ${sectorsOf(name)} 0 1 ${step} ${step}`;
    put('proc/diskstats', ...Object.entries(DEVICES).map(line), '');
    put(
      'proc/vmstat',
      `nr_dirty ${dirty?.[step] ?? 900}`,
      'nr_writeback 8',
      `nr_dirty_threshold ${9 - step}`,
    );
    mark = await gauge();
  }
  rmSync(root, { recursive: true });
  return mark - 1;
}

const DRAINS = [900, 800, 700, 600, 500];

it('a flush advances while the device of its file system writes', async () => {
  for (const [mount, device] of [
    ['root', 'sda1'],
    ['wal', 'sdb'],
    ['lvm', 'dm-0'],
    ['raid', 'md0'],
    ['btrfs', 'dm-0'],
  ] as const)
    assert.equal(await moves({ open: [mount, 'memory'], busy: [device] }), 4, mount);
});

it('so does the wait for one page behind a long queue', async () => {
  assert.equal(await moves({ open: ['wal'], busy: ['sdb'], waitsIn: 'folio_wait_bit_common' }), 4);
});

it('a flush on a disk that hangs stands still, whatever the other disks do', async () => {
  assert.equal(await moves({ open: ['lvm'], busy: ['sda1', 'sdb'], dirty: DRAINS }), 0);
  assert.equal(await moves({ open: ['lvm', 'wal'], busy: ['sdb'] }), 0);
  assert.equal(await moves({ open: ['fuse'], busy: ['sda1'], dirty: DRAINS }), 0);
  assert.equal(await moves({ open: [], busy: ['sda1'], dirty: DRAINS }), 0);
});

it('a process that waits for something else gets no credit for the disks of its open files', async () => {
  for (const waitsIn of ['path_openat', '__refrigerator', 'percpu_rwsem_wait', '0'])
    assert.equal(await moves({ open: ['wal'], busy: ['sdb'], waitsIn }), 0, waitsIn);
});

it('without a counted device, a flush advances only while the backlog reaches new lows', async () => {
  for (const mount of ['btrfs', 'nfs', 'overlay', 'uncounted'] as const) {
    assert.equal(await moves({ open: [mount], dirty: DRAINS }), 4, mount);
    assert.equal(await moves({ open: [mount], busy: ['sda1'], dirty: [900, 990, 900, 950, 910] }), 0, mount);
  }
});
