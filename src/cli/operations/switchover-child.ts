import { spawn, type ChildProcessByStdio } from 'node:child_process';
import { once } from 'node:events';
import { argv, env, execPath } from 'node:process';
import type { Readable } from 'node:stream';
import { declaration, variableName } from '../../config/options.js';
import { switchoverReport } from '../../etcd/stores/history-store.js';
import { programFile } from '../../util/package-root.js';
import { parseCommandLine } from '../parse.js';
import { switchoverArguments } from './switchover-flags.js';

/**
 * Runs `pgcm failover` for an operation. As a process of its own, a switchover goes on if `supervise` dies, and its code
 * takes no memory in between. Each of its steps has a time limit.
 * @returns why it has failed, or ''
 */
export async function runSwitchover(to: string, flags: readonly string[]): Promise<string> {
  const child = spawnFailover(['--json', `--to=${to}`, '--dry-run=false'], flags);
  const chunks: Buffer[] = [];
  child.stdout.on('data', (chunk: Buffer) => chunks.push(chunk));
  const [status] = (await once(child, 'close')) as [number | null];
  if (status === 0) return '';
  try {
    return switchoverReport.parse(Buffer.concat(chunks), 'the output of pgcm failover').message;
  } catch {
    return 'pgcm failover has ended without a report. See the log of pgcm supervise';
  }
}

/** @param flags those of the operation */
export function spawnFailover(
  args: readonly string[],
  flags: readonly string[],
): ChildProcessByStdio<null, Readable, null> {
  return spawn(execPath, [programFile(), 'failover', ...args, ...switchoverArguments(flags)], {
    stdio: ['ignore', 'pipe', 'inherit'],
    detached: true,
    env: { ...env, ...sharedOptions(), NOTIFY_SOCKET: undefined },
  });
}

/** The flags of this process that `pgcm failover` needs too, as variables. */
function sharedOptions(): Readonly<Record<string, string>> {
  const own = parseCommandLine(argv.slice(2));
  const flags = own.kind === 'command' ? [...own.flags] : [];
  return Object.fromEntries(
    flags
      .filter(([name]) => declaration(name).commands.includes('failover'))
      .map(([name, values]) => [
        variableName(name),
        declaration(name).kind.list ? values.join(',') : (values.at(-1) ?? ''),
      ]),
  );
}
