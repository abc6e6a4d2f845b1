import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { open, readFile, stat, statfs } from 'node:fs/promises';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { env, geteuid } from 'node:process';
import { isDeepStrictEqual } from 'node:util';
import { describeError, hasCode, PgcmError } from '../../../domain/errors.js';
import { removeFuturePrepared } from '../promotion/future-prepared.js';
import { events } from '../../../domain/events.js';
import type { Log } from '../../../domain/log.js';
import type { Upstream } from '../../../domain/server.js';
import type { Milliseconds } from '../../../domain/time.js';
import { until } from '../../../util/time/until.js';
import { forgetAcknowledgements } from '../archive/backup-archive.js';
import { readControl, type DataControlFile } from '../data/control-file.js';
import { replaceDurably } from '../files.js';
import { removeFile } from '../../../util/files/folders.js';
import { returnFiles } from '../disk/own-files.js';
import { returnLogs } from '../disk/own-logs.js';
import { trimCutFork } from '../wal/cut-fork.js';
import { removeUnfitHistories } from '../wal/histories.js';
import { prepareArchive } from '../archive/left-wal.js';
import type { ServerOptions } from '../options.js';
import {
  findProcess,
  isAlive,
  KILL_LIMIT,
  killProcesses,
  DATA_DIRECTORY_VARIABLE,
  type DataProcess,
} from './processes.js';
import { launchOf, type Launch } from './program-watch.js';
import { dropTornLines, makeStandby, type Settings } from '../settings/settings.js';
import { configuredValue, startArguments, startSettings } from './start-settings.js';
import { portInUse, StartupLog } from './startup-log.js';
import { rememberPostmaster } from '../data/state-files.js';
import { resetPriority } from '../../../util/service-children.js';
import { statusIn } from './process-table.js';
import { removeStalePidFile } from './pid-file.js';
import { stop } from './stop.js';
import { itemsOf } from '../checkup/next-start.js';

/**
 * How long `start` waits for PostgreSQL to accept connections. If recovery takes longer, `start` returns without an
 * error, and the caller has to check again later.
 */
const STARTUP_LIMIT: Milliseconds = 5_000;

/** PostgreSQL looks for standby.signal only after it has set up its shared memory, and the file must be absent until then. */
const PRIMARY_STARTUP_LIMIT: Milliseconds = 120_000;

const POLL_INTERVAL: Milliseconds = 5;

/** The size of two WAL files. With less free space, PostgreSQL would soon crash. */
const MIN_FREE_BYTES = 32 * 1024 * 1024;

/**
 * Starts a stopped PostgreSQL as a standby. See `Server.start`.
 * @returns whether PostgreSQL already accepts connections
 */
export async function start(
  options: ServerOptions,
  from: Upstream | undefined,
  log: Log,
  signal: AbortSignal,
  isSealed = false,
): Promise<boolean> {
  const how = await prepare(options, from, log, signal);
  const seal = isSealed ? await sealingSettings(options, signal) : {};
  const settingsNow = async (): Promise<Settings> =>
    startSettings(options, await readControl(options, signal), signal);
  for (let settings = await settingsNow(); ;) {
    try {
      return await run(options, how, { ...settings, ...seal }, signal);
    } catch (error) {
      // If the WAL says that the primary has raised a limit, PostgreSQL notes this in the control file, and exits.
      const next = hasCode(error, 'unavailable') ? await settingsNow() : settings;
      if (isDeepStrictEqual(next, settings)) throw error;
      settings = next;
    }
  }
}

/** With archive_mode = always, a standby would archive WAL that is not the cluster's, under the names of the cluster's files. */
async function sealingSettings(options: ServerOptions, signal: AbortSignal): Promise<Settings> {
  const archivesAlways = (await configuredValue(options, 'archive_mode', signal)) === 'always';
  return { restore_command: '', ...(archivesAlways && { archive_mode: 'on' }) };
}

/**
 * Starts a standby that accepts no connections and follows nobody. Returns when it can be promoted.
 * @param control without it, the limits are those of the configuration files
 */
export async function startForPromotion(
  options: ServerOptions,
  control: DataControlFile | undefined,
  log: Log,
  signal: AbortSignal,
): Promise<void> {
  const how = await prepare(options, undefined, log, signal);
  await run(options, how, { ...(await startSettings(options, control, signal)), hot_standby: 'off' }, signal);
}

/** Starts a primary that has shut down cleanly. See `StoppedPrimary.start`. */
export async function startAsPrimary(options: ServerOptions, log: Log, signal: AbortSignal): Promise<void> {
  const how = await prepareLaunch(options, log, signal);
  const settings = await startSettings(options, undefined, signal);
  await requireFreePort(options, signal);
  await makeStandby(options, undefined);
  const file = join(options.dataDirectory, 'standby.signal');
  await removeFile(file);
  try {
    await run(options, how, settings, signal, PRIMARY_STARTUP_LIMIT);
  } finally {
    // PostgreSQL may not have looked for the file yet. The next pgcm process puts it back.
    if (!signal.aborted) await replaceDurably(file, '');
  }
}

/** A primary writes WAL before pgcm sees that it lacks an address. No standby could get that WAL, and take over. */
async function requireFreePort(options: ServerOptions, signal: AbortSignal): Promise<void> {
  for (const address of itemsOf((await configuredValue(options, 'listen_addresses', signal)) ?? '')) {
    const server = createServer((socket) => socket.destroy());
    server.listen({ port: options.local.port, host: address === '*' ? undefined : address });
    const failure: unknown = await once(server, 'listening').catch((error: unknown) => error);
    server.close();
    if ((failure as NodeJS.ErrnoException).code === 'EADDRINUSE') throw portInUse(options);
  }
}

async function prepare(
  options: ServerOptions,
  from: Upstream | undefined,
  log: Log,
  signal: AbortSignal,
): Promise<Launch> {
  const how = await prepareLaunch(options, log, signal);
  await prepareWal(options, from, log, signal);
  await removeFuturePrepared(options, signal);
  await makeStandby(options, from);
  return how;
}

async function prepareLaunch(options: ServerOptions, log: Log, signal: AbortSignal): Promise<Launch> {
  const { dataDirectory } = options;
  // Kill leftover processes. Children of an earlier postmaster could still acknowledge commits, and an orphaned
  // pg_rewind could still change the data.
  await killProcesses(dataDirectory, KILL_LIMIT, signal);
  await checkFolder(options);
  // PostgreSQL does not need its old logs or dumps, so they must not keep it down. The next start tries again.
  const warnOf = (what: string) => (error: unknown) => {
    const text = `the ${what} from before a repair of ${options.member} could not be put back. PostgreSQL starts without them`;
    log.warn(events.postgresWarning, { error: describeError(error) }, text);
  };
  await returnLogs(options).catch(warnOf('logs'));
  await returnFiles(options, 'keep-both').catch(warnOf('files'));
  await dropTornLines(dataDirectory);
  const how = await launchOf(options, log, signal);
  await forgetAcknowledgements(options);
  await removeStalePidFile(options);
  return how;
}

/** @returns whether PostgreSQL already accepts connections */
async function run(
  options: ServerOptions,
  how: Launch,
  settings: Settings,
  signal: AbortSignal,
  limit = STARTUP_LIMIT,
): Promise<boolean> {
  const output = await StartupLog.begin(options);
  const postmaster = findProcess(await launch(options, how, settings));
  if (postmaster === undefined) throw await output.failure();
  await rememberPostmaster(options, postmaster);
  const acceptsConnections = await untilReady(options, postmaster, output, limit, signal);
  if (await output.lacksAddress()) {
    await stop(options, 'fast', signal);
    throw portInUse(options);
  }
  return acceptsConnections;
}

/**
 * Throws if the data directory has the wrong owner, the wrong permissions or too little free space. PostgreSQL itself
 * would report these problems less clearly, or too late.
 */
export async function checkFolder({ member, dataDirectory }: ServerOptions): Promise<void> {
  const { uid, mode } = await stat(dataDirectory);
  const problem = `PostgreSQL of ${member} was not started:`;
  if (uid !== geteuid?.()) {
    throw new PgcmError(
      'refused',
      `${problem} ${dataDirectory} belongs to the user ID ${uid}, but pgcm runs with the user ID ${geteuid?.()}. ` +
        `Run pgcm as the owner of the data, or change the owner with chown -R`,
    );
  }
  if ((mode & 0o027) !== 0) {
    throw new PgcmError(
      'refused',
      `${problem} other users can read or change ${dataDirectory}. Run: chmod 0700 ${dataDirectory}`,
    );
  }
  for (const folder of [dataDirectory, join(dataDirectory, 'pg_wal')]) {
    const { bavail, bsize } = await statfs(folder);
    const free = bavail * bsize;
    if (free < MIN_FREE_BYTES) {
      throw new PgcmError(
        'refused',
        `${problem} the disk of ${folder} is almost full. It has only ${Math.floor(free / 1024)} kB left: free some space`,
      );
    }
  }
}

async function prepareWal(
  options: ServerOptions,
  from: Upstream | undefined,
  log: Log,
  signal: AbortSignal,
): Promise<void> {
  const { dataDirectory } = options;
  const control = await readControl(options, signal);
  await prepareArchive(options, control, log, signal);
  if (from !== undefined) await trimCutFork(dataDirectory, control);
  await removeUnfitHistories(dataDirectory, control);
}

/**
 * Starts the postmaster detached (setsid), so that PostgreSQL keeps running when pgcm exits.
 * @returns the process ID of the postmaster
 */
async function launch(
  options: ServerOptions,
  { program, environment }: Launch,
  settings: Settings,
): Promise<number> {
  const overrides = Object.entries(settings).flatMap(([name, value]) => ['-c', `${name}=${value}`]);
  const output = await open(options.logFile, 'a', 0o640);
  try {
    const child = spawn(program, [...startArguments(options), ...overrides], {
      stdio: ['ignore', output.fd, output.fd],
      detached: true,
      cwd: '/',
      env: {
        ...env,
        ...environment,
        // pgcm recognises PostgreSQL's processes by their working directory, which is the data directory. But the
        // postmaster starts in "/", and changes directory a moment later. Until then, this variable identifies it.
        [DATA_DIRECTORY_VARIABLE]: options.dataDirectory,
        // If PostgreSQL inherited NOTIFY_SOCKET, PostgreSQL would report its own shutdown to systemd. systemd would
        // conclude that pgcm's service is stopping, and kill pgcm 90 s later.
        NOTIFY_SOCKET: undefined,
      },
    });
    resetPriority(child.pid);
    await new Promise((resolve, reject) => child.once('spawn', resolve).once('error', reject));
    child.unref();
    return child.pid ?? 0;
  } catch (cause) {
    const problem = `PostgreSQL of ${options.member} was not started, because pgcm cannot run ${program}`;
    throw new PgcmError('refused', problem, { cause });
  } finally {
    await output.close();
  }
}

/** Waits until PostgreSQL accepts connections. Returns false if it is still starting after `limit`. */
function untilReady(
  options: ServerOptions,
  postmaster: DataProcess,
  output: StartupLog,
  limit: Milliseconds,
  signal: AbortSignal,
): Promise<boolean> {
  const hasStarted = async (): Promise<boolean> => {
    if (await isReady(options.dataDirectory, postmaster)) return true;
    if (!isAlive(postmaster)) throw await output.failure();
    return false;
  };
  return until(hasStarted, { what: 'starting PostgreSQL', every: POLL_INTERVAL, limit }, signal);
}

async function isReady(dataDirectory: string, { pid }: DataProcess): Promise<boolean> {
  const text = await readFile(join(dataDirectory, 'postmaster.pid'), 'utf8').catch(() => '');
  return text.startsWith(`${pid}\n`) && ['ready', 'standby'].includes(statusIn(text));
}
