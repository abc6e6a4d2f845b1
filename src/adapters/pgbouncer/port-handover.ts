import { link, readFile } from 'node:fs/promises';
import { kill } from 'node:process';
import { PgcmError } from '../../domain/errors.js';
import type { Milliseconds } from '../../domain/time.js';
import { runWithDeadline } from '../../util/time/deadline.js';
import { setBy } from '../../util/time/limits.js';
import { removeFile } from '../../util/files/folders.js';
import { ifExists } from '../../util/files/if-exists.js';
import { until } from '../../util/time/until.js';
import { ConsoleConnection, socketPath, type ConsoleOptions, type ConsoleRow } from './console-connection.js';

/**
 * Lets a new PgBouncer start while the old one still serves its clients. Both use the same paths for their socket and
 * their PID file, and the old one deletes these when it ends. So they are moved out of its way meanwhile.
 */

/** How long the new process may take to start. */
const START_LIMIT: Milliseconds = 5_000;
/** How long clients may go on as usual. No switchover can pause them, so this is short. */
const CLIENT_LIMIT: Milliseconds = 3_000;
/** How long the last transactions may take. */
const TRANSACTION_LIMIT: Milliseconds = 60_000;

const INTERVAL: Milliseconds = 20;

/**
 * @param onFree called when the new process can start
 * @throws PgcmError before `onFree`, if this PgBouncer cannot hand over its port. It then runs as before.
 */
export async function handOverPort(
  options: ConsoleOptions,
  onFree: () => void,
  signal: AbortSignal,
): Promise<void> {
  const admin = await ConsoleConnection.open(options, 'handing over the port', signal);
  const ask = (command: string): Promise<readonly ConsoleRow[]> =>
    runWithDeadline(command, setBy(options.timeout, 'pgbouncer-timeout'), signal, (on) =>
      admin.ask(command, on),
    );
  const wait = (holds: () => boolean | Promise<boolean>, limit: Milliseconds): Promise<boolean> =>
    until(holds, { what: 'handing over the port', every: INTERVAL, limit }, signal);
  try {
    const version = String((await ask('SHOW VERSION'))[0]?.['version']);
    if (Number(/ 1\.(\d+)/.exec(version)?.[1] ?? Infinity) < 23)
      throw new PgcmError('refused', `${version} cannot hand over its port`);
    const settings = new Map((await ask('SHOW CONFIG')).map(({ key, value }) => [key, String(value)]));
    const [socket, pidFile = ''] = [socketPath(options), settings.get('pidfile')];
    const pid = Number(await readFile(pidFile, 'utf8'));
    const hasSuccessor = async (): Promise<boolean> => Number(await ifExists(readFile(pidFile, 'utf8'))) > 0;
    const sharesPort = settings.get('so_reuseport') === '1';
    const closePort = (): Promise<unknown> => ask('SHUTDOWN WAIT_FOR_CLIENTS');
    await (sharesPort ? removeFile(socket) : closePort());
    await removeFile(pidFile);
    onFree();
    await keeping(pidFile, async (keepPidFile) => {
      try {
        // PgBouncer writes its PID file once it listens.
        await wait(hasSuccessor, START_LIMIT);
        await keepPidFile();
        if (sharesPort) await keeping(socket, (keepSocket) => keepSocket().then(closePort));
        await wait(async () => (await ask('SHOW CLIENTS')).length <= 1, CLIENT_LIMIT);
        await ask('SHUTDOWN WAIT_FOR_SERVERS');
        // A session keeps its connection to PostgreSQL between transactions, so it may never end.
        await wait(
          () => !admin.isOpen,
          settings.get('pool_mode') === 'session' ? CLIENT_LIMIT : TRANSACTION_LIMIT,
        );
      } finally {
        if (!(await wait(() => !send(pid, 0), INTERVAL * 10))) send(pid, 'SIGKILL');
      }
    });
  } finally {
    admin.destroy();
  }
}

/** Puts the file back if it is deleted between `keep` and the end of `work`. */
async function keeping(path: string, work: (keep: () => Promise<void>) => Promise<unknown>): Promise<void> {
  const spare = `${path}.pgcm-kept`;
  try {
    await work(async () => {
      await removeFile(spare);
      await ifExists(link(path, spare));
    });
  } finally {
    // A later restart may have made a new file.
    await link(spare, path).catch(() => undefined);
    await removeFile(spare);
  }
}

/** @returns whether the process exists */
function send(pid: number, name: NodeJS.Signals | 0): boolean {
  try {
    return kill(pid, name);
  } catch {
    return false;
  }
}
