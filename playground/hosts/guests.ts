// The kinds of virtual machines: their files, and their emulated hardware.
import { readFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { PlaygroundError } from '../errors.js';
import { repository } from '../paths.js';
import { chooseRelease } from '../release.js';
import { cachedBuild, ensureBuild, type BuildContext } from './build.js';

export interface Guest {
  /** The root folder that becomes the disk. */
  readonly root: string;
  /** A root folder of this machine's architecture, with qemu and mke2fs. */
  readonly tools: string;
  /** As machine.sh takes it. */
  readonly qemu: readonly string[];
  /** More files for the disk: their paths there, and here. */
  readonly files?: Readonly<Record<string, string>>;
}

/** Builds what is not in the cache yet. */
export type GuestKind = (context: BuildContext) => Promise<Guest>;

const processors = String(Math.min(2, availableParallelism()));
const ofEveryGuest = ['udev', 'procps', 'e2fsprogs', 'qemu-guest-agent'];
const ofAmd64 = ['linux-image-cloud-amd64', ...ofEveryGuest, 'qemu-system-x86'];

async function rootWith(
  context: BuildContext,
  release: string | undefined,
  name: string,
  packages: readonly string[],
): Promise<string> {
  const request = { release: chooseRelease(release, context.environment), preinstalled: { name, packages } };
  return join(await ensureBuild({ ...context, ...request }), 'root');
}

function amd64Hardware(megabytes: number, ...kernelOptions: readonly string[]): readonly string[] {
  return [
    ...['qemu-system-x86_64', '-smp', processors, '-m', String(megabytes)],
    ...['-device', 'virtio-blk,drive=disk', '-serial', 'chardev:port', '-initrd', '/media/initrd.img'],
    ...['-append', ['root=/dev/vda rw console=ttyS0 net.ifnames=0', ...kernelOptions].join(' ')],
  ];
}

/** A new host. It can install pgcm's dependencies without a network. */
export const amd64Guest: GuestKind = async (context) => {
  const root = await rootWith(context, undefined, 'machine', ofAmd64);
  return { root, tools: root, qemu: amd64Hardware(1536) };
};

/** A host with Debian 12, and all dependencies of pgcm except PgBouncer. */
export const arm64Guest: GuestKind = async (context) => {
  const tools = await rootWith(context, 'trixie', 'qemu-arm', ['qemu-system-arm', 'e2fsprogs', 'debootstrap', 'kmod']); // oxfmt-ignore
  // qemu's newest processor has pointer authentication, whose emulation is very slow.
  const qemu = [
    ...['qemu-system-aarch64', '-machine', 'virt', '-cpu', 'neoverse-n1'],
    ...['-device', 'nvme,drive=disk,serial=disk'],
  ];
  const packages = [
    ...['linux-image-cloud-arm64', ...ofEveryGuest, 'adduser', 'openssl', 'nftables', 'logrotate'],
    ...['postgresql', 'etcd-client', 'pgbackrest', 'bubblewrap'],
    ...['libatomic1', 'libevent-2.1-7', 'libc-ares2'],
  ];
  const build = await cachedBuild(context, {
    release: 'bookworm',
    name: 'arm64',
    script: 'arm64-build.sh',
    args: [tools, packages.join(','), ...qemu],
    key: packages,
    timeoutMs: 60 * 60_000,
  });
  // While the guest computes, its clock advances by 1 ns for each instruction. So no timeout depends on the emulator's speed.
  const clock = ['-icount', 'shift=0,sleep=on'];
  const boot = ['-m', '1536', '-append', 'root=/dev/nvme0n1 rw net.ifnames=0'];
  return { root: join(build, 'root'), tools, qemu: [...qemu, ...clock, ...boot] };
};

/**
 * Tells the kernel that the processor's counter runs at 25 GHz. It really runs at this machine's rate, so the guest's
 * clock is about ten times too slow. That raises every timeout in the guest, and changes no configuration file.
 */
const slowClock = 'tsc_early_khz=25000000 tsc=reliable clocksource=tsc';

/**
 * A host with Debian 13, Docker, psql and Node.js, and a slow clock. /srv/base.tar is the base of pgcm's image.
 * Debian 12's Compose is too old.
 */
export const dockerGuest: GuestKind = async (context) => {
  const root = await rootWith(context, 'trixie', 'docker', [
    ...[...ofAmd64, 'debootstrap', 'libatomic1', 'postgresql-client'],
    ...['docker.io', 'docker-cli', 'docker-buildx', 'docker-compose', 'apparmor'],
  ]);
  const sources = join(repository, 'docker');
  const read = (name: string): string => readFileSync(join(sources, name), 'utf8');
  const instruction = /^RUN (.*)/m.exec(read('Dockerfile').replaceAll('\\\n', ''))?.[1];
  if (instruction === undefined) throw new PlaygroundError('docker/Dockerfile has no RUN instruction');
  const build = await cachedBuild(context, {
    release: 'bookworm',
    name: 'docker-base',
    script: 'docker-base-build.sh',
    args: [root, process.execPath, sources, instruction],
    key: [process.version, instruction, read('packages.txt')],
  });
  const files = { 'srv/base.tar': join(build, 'base.tar'), 'usr/local/bin/node': process.execPath };
  return { root, tools: root, qemu: amd64Hardware(4096, slowClock), files };
};
