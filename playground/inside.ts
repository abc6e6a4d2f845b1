import { readdirSync, readFileSync } from 'node:fs';
import { type ChildProcess, spawn, type StdioOptions } from 'node:child_process';
import { cleanEnvironment, signalIfThere } from './exec.js';

export interface InsideOptions {
  readonly stdio?: StdioOptions;
  /** Extra environment variables for the command. By default, it gets only PATH, HOME, LANG and TERM. */
  readonly environment?: Readonly<Record<string, string>>;
  /** If true, the command stays in the caller's process group, so that Ctrl-C reaches it. */
  readonly foreground?: boolean;
}

/**
 * Starts a command on one of the playground's simulated hosts, by entering the namespaces of the host's PID 1. This
 * works without sshd or a similar server.
 *
 * nsenter does not forward signals. So kill() on the returned process is overridden: it sends the signal to the
 * command, not to nsenter.
 *
 * The PID namespaces are nested: the real machine contains the playground, and the playground contains the hosts.
 * @param world - The PID of the playground's init process, as the real machine sees it.
 * @param init - The PID of the host's init process, as the playground sees it.
 */
export function spawnInside(
  world: number,
  init: number,
  argv: readonly string[],
  options: InsideOptions = {},
): ChildProcess {
  const host = `/proc/${world}/root/proc/${init}`;
  const entrances = ['mnt', 'uts', 'ipc', 'net', 'pid'].map((kind) => `${optionOf(kind)}=${host}/ns/${kind}`);
  const child = spawn('nsenter', [...entrances, `--root=${host}/root`, `--wd=${host}/root`, '--', ...argv], {
    detached: options.foreground !== true,
    stdio: options.stdio ?? ['pipe', 'pipe', 'pipe'],
    env: { ...cleanEnvironment(), ...options.environment },
  });
  child.kill = (signal = 'SIGTERM') => {
    if (child.pid === undefined || child.exitCode !== null || child.signalCode !== null) return false;
    return signalIfThere(childOf(child.pid) ?? child.pid, signal);
  };
  return child;
}

/** Returns the PID of nsenter's only child, as this machine sees it. Returns undefined if there is no child yet. */
function childOf(parent: number): number | undefined {
  return readdirSync('/proc')
    .map(Number)
    .filter((pid) => Number.isInteger(pid))
    .find((pid) => parentOf(pid) === parent);
}

function parentOf(pid: number): number | undefined {
  try {
    return Number(/^PPid:\s*(\d+)$/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]);
  } catch {
    // The process has exited in the meantime.
    return undefined;
  }
}

function optionOf(kind: string): string {
  return kind === 'mnt' ? '--mount' : `--${kind}`;
}
