import { spawn } from 'node:child_process';
import { constants } from 'node:os';

/**
 * Runs a program of this project in this terminal.
 * @param options the options of `spawn`, plus `node`, the path of Node.js
 * @returns its exit status, as in a shell
 */
export function runProgram(file, args, { node = process.execPath, ...options } = {}) {
  const child = spawn(node, ['--enable-source-maps', file, ...args], { ...options, stdio: 'inherit' });
  // In a terminal, Ctrl-C reaches the program directly. So SIGINT is not forwarded, because a second SIGINT would make
  // the program end without cleaning up.
  const forward = (signal) => {
    if (signal !== 'SIGINT' || !process.stdin.isTTY) child.kill(signal);
  };
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, forward);
  return new Promise((resolve, reject) => {
    child.once('error', reject);
    child.once('exit', (code, signal) => resolve(code ?? 128 + constants.signals[signal]));
  });
}
