import { spawnSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync, readlinkSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { cacheRoot } from '../../playground/paths.js';
import { findMarked } from '../../playground/processes.js';

/**
 * A snapshot of the real machine: its processes, mounts, network settings and so on, each as a list of lines. A
 * playground must leave all of them unchanged.
 */
export type Machine = Readonly<Record<string, readonly string[]>>;

/** Sysctls that change by themselves, for example counters and clocks. */
const moving = [
  /^fs\/(dentry-state|file-nr|inode-nr|inode-state|aio-nr|quota\/)/,
  /^fs\/(binfmt_misc|mqueue)\//,
  /^kernel\/(ns_last_pid|pty\/nr|random\/|tainted|sched_domain|keys\/)/,
  /^net\/netfilter\/nf_conntrack_count$/,
  /^net\/ipv[46]\/.*(flush|mtu_expires|gc_)/,
  /^vm\/stat_refresh$/,
];

/**
 * Takes the snapshot.
 * @param ours - Strings to look for in command lines. They identify the playgrounds that this test starts.
 */
export function lookAtMachine(ours: readonly string[]): Machine {
  const others = processesOfOthers(ours);
  return {
    processes: processes(ours, others),
    namespaces: namespaces(others),
    mounts: readFileSync('/proc/self/mountinfo', 'utf8').trim().split('\n').sort(),
    links: said('ip', ['-o', 'link']).map(withoutCounters),
    addresses: said('ip', ['-o', 'addr']).map(withoutCounters),
    routes: [
      ...said('ip', ['route', 'show', 'table', 'all']),
      ...said('ip', ['-6', 'route', 'show', 'table', 'all']),
    ].map(withoutCounters),
    firewall: firewall(),
    sysctls: sysctls(),
    etc: filesOf('/etc'),
    packages: filesOf('/var/lib/dpkg', 1),
  };
}

/** @returns one line for each difference */
export function differences(before: Machine, after: Machine): string[] {
  return Object.keys(before).flatMap((part) => {
    const [was, is] = [before[part] ?? [], after[part] ?? []];
    // Ignore processes and namespaces that have disappeared: unrelated programs can exit between the two snapshots.
    const mayGo = part === 'processes' || part === 'namespaces';
    return [
      ...is.filter((line) => !was.includes(line)).map((line) => `${part}: new: ${line}`),
      ...was.filter((line) => !mayGo && !is.includes(line)).map((line) => `${part}: gone: ${line}`),
    ];
  });
}

const kinds = ['mnt', 'net', 'pid', 'uts', 'ipc', 'cgroup', 'user'];

/**
 * Lists the processes that may belong to a playground under test. A process is listed if it runs outside this test's
 * namespaces, or if its command line contains a string from `ours`.
 */
function processes(ours: readonly string[], others: ReadonlySet<string>): string[] {
  const home = kinds.map((kind) => namespaceOf('self', kind));
  return pids().flatMap((pid) => {
    try {
      const command = readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0').join(' ').trim();
      const elsewhere = kinds.some((kind, index) => namespaceOf(pid, kind) !== home[index]);
      const suspect = elsewhere || ours.some((text) => command.includes(text));
      return suspect && !others.has(pid) && pid !== String(process.pid) ? [`${pid} ${command}`] : [];
    } catch {
      // The process has just exited, or it is a zombie, which has no namespaces.
      return [];
    }
  });
}

function namespaces(others: ReadonlySet<string>): string[] {
  const found = pids()
    .filter((pid) => !others.has(pid))
    .flatMap((pid) => kinds.flatMap((kind) => namespaceIfThere(pid, kind) ?? []));
  return [...new Set(found)].sort();
}

/** The processes of unrelated playgrounds. The snapshot omits them, because they can start and exit at any time. */
function processesOfOthers(ours: readonly string[]): ReadonlySet<string> {
  const all = pids();
  const parents = new Map(all.map((pid) => [pid, parentOf(pid)]));
  const roots = new Set(
    findMarked()
      .filter(({ argv }) => !ours.some((text) => argv.join(' ').includes(text)))
      .map(({ pid }) => String(pid)),
  );
  const descends = (pid: string | undefined): boolean =>
    pid !== undefined && (roots.has(pid) || descends(parents.get(pid)));
  const family = all.filter(descends);
  // `family` contains only the playgrounds and their descendants. A command that entered a playground from outside is
  // not a descendant, so find such commands by their pid namespace.
  const home = namespaceOf('self', 'pid');
  const inside = new Set(family.map((pid) => namespaceIfThere(pid, 'pid')).filter((found) => found !== home));
  inside.delete(undefined);
  const worlds = new Set(family);
  return new Set([
    ...family,
    ...all.filter((pid) => inside.has(namespaceIfThere(pid, 'pid')) || worlds.has(worldEnteredBy(pid) ?? '')),
  ]);
}

/**
 * If `pid` is an nsenter process that enters a playground, returns the PID of that playground's init process.
 * The pid namespace of nsenter does not identify the playground, because only nsenter's child enters that namespace.
 */
function worldEnteredBy(pid: string): string | undefined {
  try {
    const [program = '', ...argv] = readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0');
    if (!program.endsWith('nsenter')) return undefined;
    return argv.map((word) => /^--\w+=\/proc\/(\d+)\/root\/proc\//.exec(word)?.[1]).find((found) => found);
  } catch {
    // The process has just exited.
    return undefined;
  }
}

function parentOf(pid: string): string | undefined {
  try {
    const parent = /^PPid:\s*(\d+)$/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1];
    return parent === '0' ? undefined : parent;
  } catch {
    return undefined;
  }
}

function namespaceIfThere(pid: string, kind: string): string | undefined {
  try {
    return namespaceOf(pid, kind);
  } catch {
    // The process has just exited.
    return undefined;
  }
}

function namespaceOf(pid: string, kind: string): string {
  return readlinkSync(`/proc/${pid}/ns/${kind}`);
}

function pids(): string[] {
  return readdirSync('/proc').filter((entry) => /^\d+$/.test(entry));
}

function sysctls(folder = '/proc/sys'): string[] {
  return readdirSync(folder, { withFileTypes: true }).flatMap((entry) => {
    const path = join(folder, entry.name);
    const name = path.slice('/proc/sys/'.length);
    if (moving.some((pattern) => pattern.test(entry.isDirectory() ? `${name}/` : name))) return [];
    if (entry.isDirectory()) return sysctls(path);
    try {
      return [`${name} = ${readFileSync(path, 'utf8').trim()}`];
    } catch {
      // Some sysctls are write-only.
      return [];
    }
  });
}

/** Lists every file with its size, modification time and mode, so that changes can be detected. */
function filesOf(folder: string, depth = Infinity): string[] {
  return readdirSync(folder, { withFileTypes: true }).flatMap((entry) => {
    const path = join(folder, entry.name);
    if (entry.isDirectory()) return depth > 1 ? filesOf(path, depth - 1) : [];
    if (!entry.isFile()) return [path];
    const { size, mtimeMs, mode } = statSync(path);
    return [`${path} ${size} ${mtimeMs} ${mode}`];
  });
}

/** The firewall rules. If `nft` does not work on this machine, falls back to the copy installed for the playground. */
function firewall(): string[] {
  const layers = join(cacheRoot(process.env), 'layers');
  const upper = (existsSync(layers) ? readdirSync(layers) : [])
    .map((layer) => join(layers, layer, 'upper'))
    .find((folder) => existsSync(join(folder, 'usr/sbin/nft')));
  const candidates: [string, NodeJS.ProcessEnv][] = [['nft', process.env]];
  if (upper !== undefined) {
    const libraries = join(upper, 'usr/lib/x86_64-linux-gnu');
    candidates.push([join(upper, 'usr/sbin/nft'), { ...process.env, LD_LIBRARY_PATH: libraries }]);
  }
  for (const [program, env] of candidates) {
    const { status, stdout } = spawnSync(program, ['list', 'ruleset'], {
      encoding: 'utf8',
      env,
      timeout: 30_000,
    });
    if (status === 0) return stdout.trim().split('\n').sort();
  }
  throw new Error(
    'cannot read the firewall rules: found no working nft on this machine or in the playground packages',
  );
}

function said(program: string, args: string[]): string[] {
  const { stdout } = spawnSync(program, args, { encoding: 'utf8', timeout: 30_000 });
  return ((stdout as string | null) ?? '').trim().split('\n').sort();
}

function withoutCounters(line: string): string {
  return line.replace(/\b(valid_lft|preferred_lft|expires) \S+/g, '').trim();
}
