import { fchmodSync, fstatSync } from 'node:fs';
import type { CommandOutput } from './cli/context.js';
import { run } from './cli/run.js';
import { terminalOf } from './cli/terminal/device.js';
import { abortOnSignals } from './util/tasks/interrupt.js';

/**
 * Wraps stdout or stderr so that a write error does not crash pgcm. For example, a switchover must continue if the
 * output is piped to a program and that program exits.
 */
function output(stream: NodeJS.WriteStream & { readonly fd: number }): CommandOutput & { failure?: Error } {
  const out: CommandOutput & { failure?: Error } = {
    write: (text) => void stream.write(text),
    deliver: (text) =>
      new Promise((resolve, reject) => stream.write(text, (error) => (error ? reject(error) : resolve()))),
    isTerminal: stream.isTTY,
    terminal: terminalOf(stream, () => process.stdin, process.env),
    makePrivate() {
      const file = fstatSync(stream.fd);
      if (file.isFile() && [0, file.uid].includes(process.getuid?.() ?? 0)) fchmodSync(stream.fd, 0o600);
    },
    isEmptyFile() {
      const file = fstatSync(stream.fd);
      return file.isFile() && file.size === 0;
    },
  };
  stream.on('error', (error: NodeJS.ErrnoException) => {
    // Two errors are harmless. EPIPE: the reader has exited, as in `pgcm show-config | head`. EIO: the terminal was
    // closed.
    if (error.code !== 'EPIPE' && error.code !== 'EIO') out.failure = error;
  });
  return out;
}

/** Runs pgcm with the arguments, streams and signals of this process. @returns the exit status */
export async function runProcess(): Promise<number> {
  const stdout = output(process.stdout);
  const stderr = output(process.stderr);
  let status = await run(process.argv.slice(2), process.env, { stdout, stderr }, abortOnSignals(process));
  await new Promise<void>((resolve) => process.stdout.write('', () => resolve()));
  if (stdout.failure !== undefined) {
    stderr.write(`pgcm: could not write to stdout: ${stdout.failure.message}\n`);
    status ||= 1;
  }
  return status;
}
