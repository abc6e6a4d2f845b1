/** Hosts that get other disks, or less memory. The commands come from the manual. */
import assert from 'node:assert/strict';
import { totalmem } from 'node:os';
import type { Hosts } from '../../../playground/hosts/hosts.js';
import { bytesIn } from '../../../src/domain/operations/sizing.js';
import { eventually } from '../../support/eventually.js';
import { commandsOf, inlineCommandOf } from '../../support/manual.js';
import { databaseHosts, primaryOf, untilWell } from '../installed-cluster.js';
import { whileWriting } from '../journey.js';
import { roles, untilStatus } from '../recovery.js';
import { ask, run, stopPostgresOn } from './how-to.js';
import { undisturbed } from './undisturbed.js';

const DISKS = 'docs/disks.md';
const MOUNT_POINT = '/var/lib/postgresql';

/** As after mkfs, it belongs to root. It does not outlast a reboot. */
const newDisk = (folder: string): string =>
  `mkdir -p ${folder}; mount -t tmpfs -o size=20G,mode=755 disk ${folder}; mkdir -m 700 ${folder}/lost+found`;

/** The manual's commands ask on a terminal. */
const confirmed = (command: string): string => `${command} --yes`;

export async function shrinkMemory(hosts: Hosts): Promise<void> {
  const memory = totalmem() / 3;
  // The hosts share this machine's kernel. So pgcm reads the lower figure from a file, and nothing enforces it.
  const shrink = [
    `sed 's/^MemTotal:.*/MemTotal: ${Math.floor(memory / 1_024)} kB/' /proc/meminfo >/etc/meminfo`,
    'mkdir -p /etc/systemd/system/pgcm-supervise.service.d && cd $_',
    "printf '[Service]\\nBindReadOnlyPaths=/etc/meminfo:/proc/meminfo\\n' >memory.conf",
  ];
  const shareOn = async (host: string, name: string): Promise<string> =>
    (bytesIn(name, await ask(hosts, host, `show ${name}`)) / memory).toFixed(1);
  const { primary, sync, survivor } = await roles(hosts);
  await whileWriting(hosts, async () => {
    for (const host of [survivor, sync, primary]) {
      await run(hosts, host, shrink);
      await hosts.off(host);
      await hosts.start(host);
      await untilWell(hosts, host);
      assert.match(await shareOn(host, 'shared_buffers'), /^0\.[23]$/);
    }
    await untilStatus(hosts, 'pg01', /pgcm config tune --restart/);
    await run(
      hosts,
      'pg01',
      commandsOf('docs/operations.md', 'Give a host more or less memory').map(confirmed),
    );
    for (const host of databaseHosts) {
      assert.match(await shareOn(host, 'shared_buffers'), /^0\.[23]$/);
      assert.match(await shareOn(host, 'effective_cache_size'), /^0\.[78]$/);
    }
    assert.doesNotMatch(await untilWell(hosts, 'pg01'), /shared_buffers/);
  });
}

export async function enlargeDisks(hosts: Hosts): Promise<void> {
  const command = (pattern: RegExp): string => inlineCommandOf(DISKS, 'Get a larger disk', pattern);
  const { primary, sync, survivor } = await roles(hosts);
  await undisturbed(hosts, async () => {
    for (const host of [survivor, sync, primary]) {
      await run(hosts, host, [newDisk('/mnt/new')]);
      await stopPostgresOn(hosts, host);
      await run(hosts, host, [
        command(/^cp /),
        command(/^mv /),
        // A tmpfs would lose its files if it were unmounted first.
        `mount --bind /mnt/new ${MOUNT_POINT}; umount /mnt/new`,
        `echo 'disk ${MOUNT_POINT} tmpfs noauto 0 0' >>/etc/fstab`,
        command(/^systemctl start/),
      ]);
      await untilWell(hosts, host);
      await run(hosts, host, [`rm -r ${MOUNT_POINT}.old`]);
    }
    for (const host of databaseHosts) await run(hosts, host, [`mount -o remount,size=40G ${MOUNT_POINT}`]);
    const tune = command(/^pgcm config/);
    const hasGrown = async (): Promise<boolean> =>
      (await run(hosts, 'pg01', [`${tune} --dry-run`])).match(/disk of 40 GB/g)?.length === 3;
    await eventually(hasGrown, {
      limit: 60_000,
      every: 1_000,
      what: 'the members report their larger disks',
    });
    await run(hosts, 'pg01', [confirmed(tune)]);
    for (const host of databaseHosts) assert.equal(await ask(hosts, host, 'show max_wal_size'), '4GB');
  });
}

export async function replaceDisk(hosts: Hosts): Promise<void> {
  const host = await primaryOf(hosts);
  const command = (pattern: RegExp): string =>
    inlineCommandOf(DISKS, 'Replace a disk', pattern)
      .replace('MEMBER', host)
      .replace('MOUNT_POINT', MOUNT_POINT);
  await undisturbed(hosts, async () => {
    await stopPostgresOn(hosts, host);
    await run(hosts, host, [
      `if mountpoint -q ${MOUNT_POINT}; then umount ${MOUNT_POINT}; fi`,
      newDisk(MOUNT_POINT),
      ...[/^chown/, /^systemctl start/, /^pgcm rebuild/].map(command),
    ]);
    await untilWell(hosts, host);
    assert.equal(await ask(hosts, host, 'select pg_is_in_recovery()'), 't');
  });
}
