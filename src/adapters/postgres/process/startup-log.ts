import { open, readFile, stat } from 'node:fs/promises';
import { isAbsolute, join } from 'node:path';
import { quote } from '../../../domain/address.js';
import { PgcmError } from '../../../domain/errors.js';
import { beforeClients } from '../output/log-pieces.js';
import { lastDeath, lastError, lastReceiverError } from './log-reasons.js';
import type { ServerOptions } from '../options.js';

type LogPlace = Pick<ServerOptions, 'dataDirectory' | 'logFile'>;

/** How many bytes to read from the end of a log file. This is enough for the last messages of PostgreSQL. */
const TAIL_BYTES = 64 * 1024;

/** Which of the new messages to read if there are more than that. */
type Part = 'start' | 'end';

/**
 * Reads the messages that PostgreSQL has logged since `begin()` was called. With logging_collector, PostgreSQL switches
 * to a second log file during startup, so this class reads both.
 */
export class StartupLog {
  readonly #options: ServerOptions;
  /** The sizes of the log files before PostgreSQL was started. */
  readonly #sizes: ReadonlyMap<string, number>;

  private constructor(options: ServerOptions, sizes: ReadonlyMap<string, number>) {
    this.#options = options;
    this.#sizes = sizes;
  }

  static async begin(options: ServerOptions): Promise<StartupLog> {
    const sizes = (await logFiles(options)).map(
      async (path) => [path, await stat(path).then((file) => file.size, () => 0)] as const, // oxfmt-ignore
    );
    return new StartupLog(options, new Map(await Promise.all(sizes)));
  }

  /**
   * Whether PostgreSQL logged "Address already in use" for one of its listen_addresses. This error does not stop
   * PostgreSQL from starting, as long as it can bind another address.
   */
  async lacksAddress(): Promise<boolean> {
    // The end of a long log could begin with a client's words.
    return IN_USE.test(beforeClients(await this.text('start')));
  }

  /** Returns an error that explains why PostgreSQL exited. */
  async failure(): Promise<PgcmError> {
    const { member, dataDirectory, logFile, local } = this.#options;
    const text = await this.text();
    const reason = lastError(text);
    const what = `PostgreSQL of ${member} did not start in ${dataDirectory}`;
    if (await this.lacksAddress()) return portInUse(this.#options);
    const remedy = REMEDIES.find(({ pattern }) => pattern.test(reason))?.remedy(
      dataDirectory,
      local.socketDir,
    );
    const said = `${what}: ${reason === '' ? 'it printed no reason' : quote(reason, 400)}`;
    return remedy === undefined
      ? new PgcmError('unavailable', `${said}. For details, read ${logFile}`)
      : new PgcmError('refused', `${said}. ${remedy}. For details, read ${logFile}`);
  }

  async text(part: Part = 'end'): Promise<string> {
    const texts = (await logFiles(this.#options)).map((path) => tail(path, this.#sizes.get(path) ?? 0, part));
    return (await Promise.all(texts)).join('\n');
  }
}

/**
 * The log files of PostgreSQL. With logging_collector, there is a second file. Its name is in the file current_logfiles
 * in the data directory.
 */
async function logFiles({ dataDirectory, logFile }: LogPlace): Promise<readonly string[]> {
  const current = await readFile(join(dataDirectory, 'current_logfiles'), 'utf8').catch(() => '');
  const file = /^stderr (.+)$/m.exec(current)?.[1];
  return file === undefined ? [logFile] : [logFile, isAbsolute(file) ? file : join(dataDirectory, file)];
}

const IN_USE = /could not bind .*: Address already in use/;

/** Known reasons why PostgreSQL fails to start, each with advice for the administrator. */
const REMEDIES: readonly {
  readonly pattern: RegExp;
  readonly remedy: (data: string, socketDir: string) => string;
}[] = [
  { pattern: /No space left on device/, remedy: (data) => `Free some space on the disk of ${data}` },
  {
    pattern: /lock file ".*\.s\.PGSQL\..*" already exists/,
    remedy: (_, socketDir) =>
      `Another PostgreSQL uses the same port and the same socket directory ${socketDir}: stop that PostgreSQL`,
  },
  {
    pattern:
      /configuration file .* contains errors|unrecognized configuration parameter|invalid value for param/,
    remedy: () => 'Correct the configuration file',
  },
];

export function portInUse({ member, local }: ServerOptions): PgcmError {
  return new PgcmError(
    'refused',
    `PostgreSQL of ${member} cannot start, because another program uses port ${local.port}. ` +
      `Find and stop that program: ss -ltnp sport = :${local.port}`,
  );
}

/** See `Server.whyDied`. */
export async function whyDied(options: ServerOptions): Promise<string | undefined> {
  const texts = await Promise.all((await logFiles(options)).map((path) => tail(path, 0)));
  const reason = lastDeath(texts.at(-1) ?? '');
  return (
    reason &&
    `PostgreSQL of ${options.member} has died: ${quote(reason, 400)}. For details, read ${options.logFile}`
  );
}

export async function whyNoStream(place: LogPlace): Promise<string | undefined> {
  return lastReceiverError(await tail((await logFiles(place)).at(-1) ?? place.logFile, 0))?.slice(0, 400);
}

async function tail(path: string, since: number, part: Part = 'end'): Promise<string> {
  const file = await open(path, 'r').catch(() => undefined);
  if (file === undefined) return '';
  try {
    const { size } = await file.stat();
    const from = Math.max(since > size ? 0 : since, part === 'end' ? size - TAIL_BYTES : 0);
    const length = Math.min(size - from, TAIL_BYTES);
    const { buffer, bytesRead } = await file.read(Buffer.alloc(length), 0, length, from);
    return buffer.toString('utf8', 0, bytesRead);
  } finally {
    await file.close();
  }
}
