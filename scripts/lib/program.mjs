import { spawn } from 'node:child_process';
import { constants } from 'node:os';

/**
 * Runs a Node.js script as a child process that inherits stdin, stdout and stderr.
 * @param options the options of `spawn`, plus `node` (the path to the Node.js binary)
 * @returns the script's exit status, or 128 + N if signal N killed it
 */
export function runProgram(file, args, { node = process.execPath, ...options } = {}) {
  const child = spawn(node, ['--enable-source-maps', file, ...args], { ...options, stdio: 'inherit' });
  // Do not forward SIGINT in a terminal, where Ctrl-C already reaches the child. A second SIGINT would make the child
  // exit without cleaning up.
  const forward = (signal) => {
    if (signal !== 'SIGINT' || !process.stdin.isTTY) child.kill(signal);
  };
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, forward);
  return new Promise((resolve, reject) => {
    child.once('error', reject);
    child.once('exit', (code, signal) => resolve(code ?? 128 + constants.signals[signal]));
  });
}
