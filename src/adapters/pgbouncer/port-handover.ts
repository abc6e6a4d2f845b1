import { link, readFile, stat } from 'node:fs/promises';
import { kill } from 'node:process';
import { PgcmError } from '../../domain/errors.js';
import type { Milliseconds } from '../../domain/time.js';
import { runWithDeadline } from '../../util/time/deadline.js';
import { removeFile } from '../../util/files/folders.js';
import { ifExists } from '../../util/files/if-exists.js';
import { until } from '../../util/time/until.js';
import { ConsoleConnection, socketPath, type ConsoleOptions, type ConsoleRow } from './console-connection.js';

/**
 * Lets a new PgBouncer start while the old one still serves its clients. Both use the same paths for their socket and
 * their PID file, and the old one deletes these when it closes its port or ends, depending on its version. So the new
 * one's files get a second name, from which they are put back.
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
    runWithDeadline(command, options.timeout, signal, (on) => admin.ask(command, on));
  const wait = (holds: () => boolean | Promise<boolean>, limit: Milliseconds): Promise<boolean> =>
    until(holds, { what: 'handing over the port', every: INTERVAL, limit }, signal);
  try {
    const version = String((await ask('SHOW VERSION'))[0]?.['version']);
    if (Number(/ 1\.(\d+)/.exec(version)?.[1] ?? Infinity) < 23)
      throw new PgcmError('refused', `${version} cannot hand over its port`);
    const settings = new Map((await ask('SHOW CONFIG')).map(({ key, value }) => [key, String(value)]));
    const [socket, pidFile = ''] = [socketPath(options), settings.get('pidfile')];
    const pid = Number(await readFile(pidFile, 'utf8'));
    const sharesPort = settings.get('so_reuseport') === '1';
    const closePort = (): Promise<unknown> => ask('SHUTDOWN WAIT_FOR_CLIENTS');
    const files = [socket, pidFile].map((path) => ({ path, spare: `${path}.pgcm-${pid}` }));
    // A slow successor can make its files at any time.
    const waitAndKeep: typeof wait = (holds, limit) =>
      wait(async () => {
        const isOver = await holds();
        await Promise.all(files.map(keep));
        return isOver;
      }, limit);
    if (!sharesPort) await closePort();
    for (const { path } of files) await removeFile(path);
    onFree();
    try {
      await waitAndKeep(() => answers(options, signal), START_LIMIT);
      const successor = Number(await ifExists(readFile(pidFile, 'utf8')));
      if (sharesPort) await closePort();
      await Promise.all(files.map(putBack));
      await waitAndKeep(async () => (await ask('SHOW CLIENTS')).length <= 1, CLIENT_LIMIT);
      // A session keeps its connection to PostgreSQL between transactions, unless these close it then.
      if (settings.get('pool_mode') === 'session')
        for (const command of ['SET server_fast_close = 1', 'RECONNECT']) await ask(command);
      await ask('SHUTDOWN WAIT_FOR_SERVERS');
      const hasEnded = await waitAndKeep(() => !admin.isOpen, CLIENT_LIMIT);
      // Without a successor the port is closed, and systemd starts another only after this process.
      if (!hasEnded && successor > 0)
        await waitAndKeep(() => !admin.isOpen || !send(successor, 0), TRANSACTION_LIMIT - CLIENT_LIMIT);
    } finally {
      const isGone = await wait(() => !send(pid, 0), INTERVAL * 10).catch(() => false);
      if (!isGone) send(pid, 'SIGKILL');
      await Promise.all(files.map(putBack));
      for (const { spare } of files) await removeFile(spare);
    }
  } finally {
    admin.destroy();
  }
}

async function answers(options: ConsoleOptions, signal: AbortSignal): Promise<boolean> {
  const opened = await ConsoleConnection.open(options, 'waiting for it', signal).catch(() => undefined);
  opened?.close();
  return opened !== undefined;
}

interface KeptFile {
  readonly path: string;
  readonly spare: string;
}

async function keep({ path, spare }: KeptFile): Promise<void> {
  const found = await ifExists(stat(path));
  const kept = await ifExists(stat(spare));
  if (found === undefined || found.ino === kept?.ino) return;
  await removeFile(spare);
  await ifExists(link(path, spare));
}

/** Does nothing if the file exists, or has never existed. */
const putBack = ({ path, spare }: KeptFile): Promise<void> => link(spare, path).catch(() => undefined);

/** @returns whether the process exists */
function send(pid: number, name: NodeJS.Signals | 0): boolean {
  try {
    return kill(pid, name);
  } catch {
    return false;
  }
}
