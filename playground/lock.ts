import { spawn } from 'node:child_process';
import { PlaygroundError } from './errors.js';
import { firstLine } from './lines.js';
import { killGroup, toolEnvironment } from './exec.js';

export interface Lock {
  readonly holder: number | undefined;
  /** This signal is aborted when the lock-holding process exits, for example because `playground down` killed it. */
  readonly lost: AbortSignal;
  release(): void;
}

/**
 * Take an exclusive lock on a file. Node cannot call flock(2), so a child process holds the lock. The child waits for
 * input on a pipe from this process. If this process exits or is killed, the pipe closes. The child then exits too,
 * which releases the lock.
 * @param wait what to do if another process holds the lock: wait for it (true), or return undefined (false)
 */
export async function takeLock(
  file: string,
  marker: string,
  wait: boolean,
  signal?: AbortSignal,
): Promise<Lock | undefined> {
  const busy = 75;
  const mode = wait ? [] : ['--nonblock', '--conflict-exit-code', String(busy)];
  const child = spawn('flock', ['--no-fork', ...mode, file, 'sh', '-c', 'echo locked; read -r end', marker], {
    detached: true,
    stdio: ['pipe', 'pipe', 'pipe'],
    env: toolEnvironment(),
  });
  const stop = (): void => killGroup(child, 'SIGKILL');
  signal?.addEventListener('abort', stop, { once: true });
  const lost = new AbortController();
  let complaint = '';
  child.stderr.on('data', (chunk: Buffer) => (complaint += chunk.toString()));
  child.stdin.on('error', () => undefined);
  const taken = await new Promise<boolean>((resolve, reject) => {
    void firstLine(child.stdout).then(() => resolve(true));
    child.once('error', reject);
    child.once('exit', (code) => {
      lost.abort(
        new PlaygroundError(
          `the command was aborted because it lost the lock ${file}. \`playground down\` probably killed the process that held the lock.`,
        ),
      );
      if (code === busy) resolve(false);
      else
        reject(
          new PlaygroundError(
            `cannot lock ${file}: ${complaint.trim() || (code === null ? 'flock was killed' : `flock exited with status ${code}`)}`,
          ),
        );
    });
  }).finally(() => signal?.removeEventListener('abort', stop));
  signal?.throwIfAborted();
  if (!taken) return undefined;
  return { holder: child.pid, lost: lost.signal, release: () => child.stdin.end() };
}
