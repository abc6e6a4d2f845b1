import type { Config } from '../../config/options.js';
import type { ConsoleOptions } from '../../adapters/pgbouncer/console-connection.js';
import type { System } from '../system.js';

/** LimitNOFILE in the units of PgBouncer. */
const OPEN_FILES = 65_536;

interface FileLimit {
  readonly soft: number;
  readonly hard: number;
}

export const pooledConsole = (options: Config): ConsoleOptions => ({
  socketDir: options['pgbouncer-socket-dir'][0] ?? '',
  port: options['pgbouncer-port'][0] ?? 0,
  user: options['pgbouncer-user'],
  password: options['pgbouncer-password'],
  database: options['pgbouncer-database'],
  timeout: options['pgbouncer-timeout'],
});

/** The ID of the main process of a unit, or undefined if the unit does not run. */
export async function mainPid(system: System, unit: string): Promise<number | undefined> {
  const pid = Number(await property(system, unit, 'MainPID'));
  return pid > 0 ? pid : undefined;
}

function property(system: System, unit: string, name: string): Promise<string> {
  return system.run('systemctl', ['show', `--property=${name}`, '--value', unit]);
}

/** How many files a PgBouncer may open after the update, both now and after its next start. */
export async function reachableFileLimit(system: System, unit: string): Promise<number> {
  const limits = [OPEN_FILES];
  const pid = await mainPid(system, unit);
  if (pid !== undefined) limits.push((await fileLimit(system, pid)).hard);
  // A drop-in of the site wins over that of pgcm.
  for (const path of (await property(system, unit, 'DropInPaths')).split(' ').filter((one) => one !== '')) {
    if (!/^\s*LimitNOFILE\s*=/m.test((await system.read(path)) ?? '')) continue;
    limits.push(Number(await property(system, unit, 'LimitNOFILESoft')) || OPEN_FILES);
  }
  return Math.min(...limits);
}

/** How many files a process may open. */
async function fileLimit(system: System, pid: number): Promise<FileLimit> {
  const limits = (await system.read(`/proc/${pid}/limits`)) ?? '';
  const [, soft = '0', hard = '0'] = /^Max open files +(\d+) +(\d+)/m.exec(limits) ?? [];
  return { soft: Number(soft), hard: Number(hard) };
}

/** Raises the limit of a running PgBouncer as far as its hard limit allows. PgBouncer needs no restart to use it. */
export async function raiseFileLimit(system: System, pid: number): Promise<void> {
  const { soft, hard } = await fileLimit(system, pid);
  const wanted = Math.min(OPEN_FILES, hard);
  if (soft >= wanted) return;
  // In a container, root may lack the right to change the limits of another user's process. That user always has it.
  const user = await system.run('stat', ['--format=%U', `/proc/${pid}`]);
  await system.run('prlimit', [`--pid=${pid}`, `--nofile=${wanted}:`], { as: user });
}

/** Gives a running PgBouncer the OOMScoreAdjust of its unit, in which a drop-in of the site wins. Never raises it. */
export async function protectFromOomKiller(system: System, unit: string, pid: number): Promise<void> {
  const wanted = Number(await property(system, unit, 'OOMScoreAdjust'));
  const present = Number(await system.read(`/proc/${pid}/oom_score_adj`));
  if (wanted < present) await system.run('choom', [`--pid=${pid}`, `--adjust=${wanted}`]);
}

/** Copies each socket of a process with pidfd_open (434) and pidfd_getfd (438), which Node.js cannot call. */
const CLEAR_USER_TIMEOUT = `
  my $pid = shift;
  my ($IPPROTO_TCP, $TCP_USER_TIMEOUT) = (6, 18);
  my $process = syscall(434, $pid + 0, 0);
  die "pidfd_open: $!\\n" if $process < 0;
  opendir(my $folder, "/proc/$pid/fd") or die "/proc/$pid/fd: $!\\n";
  for my $number (sort { $a <=> $b } grep { readlink("/proc/$pid/fd/$_") =~ /^socket:/ } readdir $folder) {
    my $copy = syscall(438, $process, $number + 0, 0);
    next if $copy < 0 && $! == 9; # EBADF: the socket was closed meanwhile.
    die "pidfd_getfd: $!\\n" if $copy < 0;
    open(my $socket, '<&=', $copy) or die "fdopen: $!\\n";
    setsockopt($socket, $IPPROTO_TCP, $TCP_USER_TIMEOUT, 0);
  }`;

/**
 * Makes `tcp_user_timeout = 0` take effect in a running PgBouncer. RELOAD does not: the listening sockets keep the old
 * value, and each new client inherits it from them.
 */
export async function clearUserTimeout(system: System, pid: number): Promise<void> {
  await system.run('perl', ['-e', CLEAR_USER_TIMEOUT, String(pid)], { what: 'changing its sockets' });
}
