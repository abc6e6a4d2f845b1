import type { ChildProcess } from 'node:child_process';
import { constants } from 'node:os';

/**
 * Runs a command that inherits stdin, stdout and stderr, and waits for it to exit.
 * @param start - This callback spawns the command. Its argument `foreground` is true if stdin is a terminal.
 * @returns the exit status, as in a shell: 128 + N if signal N killed the command
 */
export async function enter(
  start: (foreground: boolean) => ChildProcess | Promise<ChildProcess>,
): Promise<number> {
  // On a terminal, Ctrl-C sends SIGINT to every process in the foreground, including the command. So do not forward
  // SIGINT, or the command would get it twice.
  const foreground = process.stdin.isTTY;
  const child = await start(foreground);
  const forward = (signal: NodeJS.Signals): void => {
    if (!foreground || signal !== 'SIGINT') child.kill(signal);
  };
  const signals = ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT'] as const;
  for (const signal of signals) process.on(signal, forward);
  try {
    return await new Promise<number>((resolve, reject) => {
      child.once('error', reject);
      child.once('exit', (code, signal) =>
        resolve(code ?? 128 + (signal === null ? 0 : constants.signals[signal])),
      );
    });
  } finally {
    for (const signal of signals) process.off(signal, forward);
  }
}
