import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { env } from 'node:process';
import { z } from 'zod';
import type { Repository } from '../../domain/backup/backup.js';
import { PgcmError, hasCode } from '../../domain/errors.js';
import type { ExpiryPermit } from '../../domain/permits/expiry.js';
import type { Milliseconds } from '../../domain/time.js';
import type { Tablespace } from '../postgres/disk/tablespaces.js';
import type { ServerOptions } from '../postgres/options.js';
import { DATA_DIRECTORY_VARIABLE } from '../postgres/process/processes.js';
import { exec, type ExecOptions, type ExecResult, WHILE_ADVANCING } from '../../util/exec.js';
import { shellWord } from '../../util/text/shell-word.js';
import { decrypt, encrypt } from './cipher.js';
import { contentsIn, type Contents } from './contents.js';
import {
  copyConfig,
  readRepositorySettings,
  usesInstanceRole,
  writeConfig,
  type ToolPolicy,
  removeConfig,
} from './pgbackrest-config.js';
import { reasonIn, UNDECRYPTABLE } from './reasons.js';
import { statePath } from '../../util/files/state-paths.js';
import { SESSION_OPTIONS, sessionOptionsFor } from '../../domain/routing/session-settings.js';
import { retry } from '../../util/time/retry.js';
import { ifExists } from '../../util/files/if-exists.js';
import type { Amount } from '../../util/tasks/progress.js';
import { changedFiles, fileLog, type Workload } from './file-counts.js';
import { PgBackRestError } from './errors.js';
import { removeTree } from '../../util/files/folders.js';
import { platform } from '../../util/this-platform.js';

const STANZA = '--stanza=pgcm';

export const isOwnArchiveCommand = (command: string): boolean => command.includes(`${STANZA} archive-push`);
export const BACKUP_FOLDER = 'backup/pgcm';

/** These belong to root if a disk is mounted there. */
const UNREADABLE = ['--exclude=lost+found', '--exclude=pg_wal/lost+found'];

/** For a command that reads or writes a few small files. */
const SHORT: Milliseconds = 45_000;
/** pgBackRest names the cause only after its last attempt, and by default it tries for longer than SHORT. */
const GIVE_UP_SOON = '--io-timeout=8';

/** A backup is idle during PostgreSQL's checkpoint, and until its WAL is archived. pgBackRest limits both waits itself. */
const BACKUP_STALL: Milliseconds = 24 * 3_600_000;

/** The exit statuses for a repository that fails to answer: protocol, read, connect and service. */
const OUTAGES: readonly number[] = [39, 42, 49, 101];

class Outage extends PgBackRestError {}

/** pgBackRest retries by itself too, so a few attempts bridge minutes. */
const MOST_IN_VAIN = 3;

/**
 * Repeats work after a stall, or an outage of the repository, unless several attempts have got no further.
 * @param reached how far the best attempt has got
 */
export function despiteOutages<T>(
  work: () => Promise<T>,
  signal: AbortSignal,
  reached: () => number = () => 0,
): Promise<T> {
  let [best, inVain] = [0, 0];
  return retry(work, { min: 1_000, max: 30_000 }, signal, (error) => {
    [best, inVain] = reached() > best ? [reached(), 0] : [best, inVain + 1];
    return (error instanceof Outage || hasCode(error, 'timed-out')) && inVain < MOST_IN_VAIN;
  });
}

/** Where a background process keeps the WAL files that a replay needs next, and how much of them. */
export interface ReadAhead {
  readonly folder: string;
  readonly bytes: number;
}

/** The exit status when the background process has not delivered within archive-timeout. */
const NOT_DELIVERED = 82;

const UNKNOWN_COMMAND = 48;

const PLACE_OPTION = /^path$|-(bucket|container|account|endpoint)$/;

/** A file of pgcm's own, such as a test file. Nothing else is deleted without a permit. */
export type OwnFileName = `pgcm-${string}`;

export interface BackedUpDatabase {
  readonly name: string;
  readonly oid: number;
  readonly size: number;
}

export type OnAmount = (amount: Amount) => void;

type RunOptions = Partial<ExecOptions> & { readonly signal: AbortSignal; readonly data?: string };

/** `work` configures and tries a repository. The host's own configuration stays as it is, and no key is left behind. */
export function withProposed<T>(options: ServerOptions, work: (tool: PgBackRest) => Promise<T>): Promise<T> {
  const folder = statePath(options.stateDirectory, 'proposed-repository');
  return work(new PgBackRest(options, folder)).finally(() => removeTree(folder));
}

/** Runs pgBackRest. Its secrets are only in its configuration file, which only the owner can read. */
export class PgBackRest {
  readonly #options: ServerOptions;
  readonly #file: string;

  /** @param folder has the configuration file */
  constructor(options: ServerOptions, folder: string = options.stateDirectory) {
    this.#options = options;
    this.#file = statePath(folder, 'pgbackrest.conf');
  }

  configure(repository: Repository, policy: ToolPolicy): Promise<void> {
    return writeConfig(this.#file, this.#options, repository, policy);
  }

  copyKeys(folder: string): Promise<void> {
    return copyConfig(this.#file, folder);
  }

  forgetKeys(): Promise<void> {
    return removeConfig(this.#file);
  }

  /** Is equal for two configurations of one repository. Undefined if there is no configuration. */
  async place(): Promise<string | undefined> {
    const settings = await ifExists(readRepositorySettings(this.#file));
    const names = Object.keys(settings ?? {}).filter((name) => PLACE_OPTION.test(name));
    return settings && JSON.stringify(settings, names.sort());
  }

  /** If the repository fails, PostgreSQL must stop. It would take any other status for the end of the archive. */
  restoreCommand(data: string, ahead?: ReadAhead): string {
    const get = (...more: readonly string[]): string => {
      const words = [`--config=${this.#file}`, `--pg1-path=${data}`, ...more].map((word) =>
        shellWord(word).replaceAll('%', '%%'),
      );
      return `pgbackrest ${words.join(' ')} ${STANZA} archive-get %f "%p"`;
    };
    if (ahead === undefined) return `${get()} || exit $(($? == 1 ? 1 : 255))`;
    const parallel = get(
      ...['--archive-async', '--archive-timeout=60', `--archive-get-queue-max=${ahead.bytes}`],
      ...[`--spool-path=${ahead.folder}`, `--lock-path=${ahead.folder}`],
    );
    // The plain command has no time limit, so a slow repository does not end the replay.
    return `${parallel}; case $? in 0) ;; 1) exit 1 ;; ${NOT_DELIVERED}) ${this.restoreCommand(data)} ;; *) exit 255 ;; esac`;
  }

  async inventory(signal: AbortSignal): Promise<Contents> {
    const { stdout } = await this.#run('read the repository', [STANZA, 'info', '--output=json'], { signal });
    return contentsIn(stdout, (failure) => this.#error('read the repository', failure));
  }

  /** pgBackRest checks a value only for a command that uses it, and merely warns about an unknown option. */
  async checkOptions(signal: AbortSignal): Promise<void> {
    const what = 'accept the options from --pgbackrest-option';
    for (const command of ['archive-push', 'archive-get', 'backup', 'expire', 'restore']) {
      // With a timeout of its own, the call leaves the file's io-timeout in effect.
      const { stdout, stderr } = await this.#run(what, [STANZA, 'help', command], { signal, timeout: SHORT });
      const warning = /WARN: (configuration file contains .*)/.exec(stderr + stdout)?.[1];
      if (warning !== undefined) throw this.#error(what, `${warning}. Does it need a newer pgBackRest?`);
    }
  }

  /** The entries of a folder in the repository, with the times at which they were stored. */
  async list(folder: string, signal: AbortSignal): Promise<ReadonlyMap<string, Date>> {
    const args = ['repo-ls', '--output=json', ...(folder === '' ? [] : [folder])];
    const { stdout } = await this.#run('read the repository', args, { signal });
    const entries = z.record(z.string(), z.object({ time: z.number().default(0) })).parse(JSON.parse(stdout));
    return new Map(Object.entries(entries).map(([name, { time }]) => [name, new Date(time * 1_000)]));
  }

  /** @returns undefined if the archive has no such history file */
  async history(archive: string, name: string, signal: AbortSignal): Promise<string | undefined> {
    const args = ['repo-get', '--ignore-missing', `${archive}/${name}`];
    const { status, stdout } = await this.#run('read the archive', args, { signal }, [1]);
    return status === 0 ? stdout : undefined;
  }

  async put(name: string, input: string | Buffer, signal: AbortSignal): Promise<void> {
    const args = ['repo-put', '--raw', name];
    const { status } = await this.#run('write to the repository', args, { signal, input }, [UNKNOWN_COMMAND]);
    if (status === 0) return;
    const why = await this.whyNoOwnFiles(signal);
    if (why !== '') throw new PgcmError('refused', why);
    const { writeDirectly } = await import('./direct-write.js');
    const settings = await readRepositorySettings(this.#file);
    await writeDirectly(settings, name, Buffer.from(input), this.#options.member, signal);
  }

  /** Without `repo-put`, pgcm writes by itself, but only pgBackRest gets the keys of a role. @returns '' if all is well */
  async whyNoOwnFiles(signal: AbortSignal): Promise<string> {
    if (!usesInstanceRole(await readRepositorySettings(this.#file))) return '';
    const { status } = await this.#run(
      'list its commands',
      ['help', 'repo-put'],
      { signal, timeout: SHORT },
      [UNKNOWN_COMMAND],
    );
    if (status === 0) return '';
    return (
      `with an instance role and pgBackRest 2.60 or later, ${this.#options.member} cannot keep its heartbeat and the access ` +
      'rules in the repository. Install an earlier pgBackRest, or use keys: pgcm backup setup LOCATION --storage-credentials-file FILE'
    );
  }

  /** Stores a file of pgcm's own. It is encrypted if the repository is. */
  async writeText(name: string, text: string, signal: AbortSignal): Promise<void> {
    const { 'cipher-pass': passphrase } = await readRepositorySettings(this.#file);
    await this.put(name, passphrase === undefined ? text : encrypt(text, passphrase), signal);
  }

  /** @returns undefined if the repository has no such file */
  async readText(name: string, signal: AbortSignal): Promise<string | undefined> {
    const { 'cipher-pass': passphrase } = await readRepositorySettings(this.#file);
    const [what, args] = ['read the repository', ['repo-get', '--raw', '--ignore-missing', name]];
    const { status, stdout } = await this.#run(what, args, { signal, encoding: 'latin1' }, [1]);
    if (status !== 0) return undefined;
    const bytes = Buffer.from(stdout, 'latin1');
    const text = passphrase === undefined ? bytes.toString() : decrypt(bytes, passphrase);
    if (text === undefined) throw this.#error(what, UNDECRYPTABLE);
    return text;
  }

  async remove(name: OwnFileName, signal: AbortSignal): Promise<void> {
    await this.#run('delete in the repository', ['repo-rm', name], { signal });
  }

  async createStanza(signal: AbortSignal): Promise<void> {
    await this.#run('prepare the repository', [STANZA, 'stanza-create'], { signal });
  }

  async upgradeStanza(signal: AbortSignal): Promise<void> {
    await this.#run('prepare the repository for another version', [STANZA, 'stanza-upgrade'], { signal });
  }

  async push(path: string, signal: AbortSignal): Promise<void> {
    await this.#run('archive a WAL file', [STANZA, 'archive-push', path], {
      signal,
      timeout: WHILE_ADVANCING,
    });
  }

  /**
   * @param zone the value of TZ, from which pgBackRest makes the label
   * @param fullAt when the last full backup began. Only the progress depends on it
   */
  async backUp(
    isFull: boolean,
    zone: string,
    onAmount: OnAmount,
    signal: AbortSignal,
    fullAt = 0,
  ): Promise<void> {
    // pgBackRest reports missing data itself.
    const version = await readFile(join(this.#options.dataDirectory, 'PG_VERSION'), 'utf8').then(
      Number,
      () => 0,
    );
    // The backup does not wait for this count. pgBackRest makes a checkpoint and lists the files meanwhile.
    let expected: Workload | undefined;
    const ended = new AbortController();
    void changedFiles(this.#options.dataDirectory, isFull ? 0 : fullAt, ended.signal).then(
      (found) => (expected = found),
    );
    const args = ['backup', `--type=${isFull ? 'full' : 'diff'}`, '--no-expire-auto', ...UNREADABLE];
    const onLog = fileLog(() => expected, onAmount);
    let logged = 0;
    const onError = (text: string): void => {
      logged += text.length;
      onLog(text);
    };
    // A backup logs each file that it has stored. CPU time proves nothing: some versions can spin forever in an upload.
    const timeout = { advancing: { stall: BACKUP_STALL, gauge: (): number => logged } };
    const how = {
      signal,
      timeout,
      onError,
      environment: { TZ: zone, PGOPTIONS: sessionOptionsFor(version) },
    };
    await this.#runLong('make a backup', args, how).finally(() => ended.abort());
  }

  /** Deletes what the permit names, and what an interrupted backup or expiry has left. */
  async expire({ scope }: ExpiryPermit, signal: AbortSignal): Promise<void> {
    // pgBackRest deletes no WAL while it has fewer full backups than it should keep.
    const kept = scope.kept.filter(({ isFull }) => isFull).length + (scope.includesWal ? 0 : 1);
    const args = [STANZA, 'expire', '--repo1-retention-full-type=count', `--repo1-retention-full=${kept}`];
    await this.#run('delete old backups', args, { signal, timeout: WHILE_ADVANCING });
  }

  /** The manifest goes first: without it, the next expiry or backup takes the backup off the list. */
  async removeBackup({ scope }: ExpiryPermit, label: string, signal: AbortSignal): Promise<void> {
    if (!scope.surplus.some((one) => one.label === label))
      throw this.#error(`delete the backup ${label}`, 'it has not expired. See: pgcm backup list');
    const folder = `${BACKUP_FOLDER}/${label}`;
    await this.#run('delete in the repository', ['repo-rm', `${folder}/backup.manifest`], { signal });
    await this.#run(`delete the backup ${label}`, ['repo-rm', '--recurse', folder], {
      signal,
      timeout: WHILE_ADVANCING,
    });
  }

  /** Copies the files of a backup. The caller replays the WAL. */
  async restore(
    label: string,
    {
      data,
      places,
      isDelta = false,
    }: { readonly data: string; readonly places: readonly string[]; readonly isDelta?: boolean },
    onAmount: OnAmount,
    signal: AbortSignal,
  ): Promise<void> {
    const args = [
      'restore',
      `--set=${label}`,
      `--pg1-path=${data}`,
      '--type=standby',
      '--target-timeline=current',
    ];
    let [reached, attempts] = [0, 0];
    // A restore must not fail for the sake of its progress.
    const expected = await this.#sizes(label, signal).catch(() => ({ files: 0, bytes: 0 }));
    const note: OnAmount = (amount) => {
      reached = Math.max(reached, amount.files?.done ?? 0);
      onAmount(amount);
    };
    const attempt = (): Promise<void> => {
      // With --delta, pgBackRest keeps the files whose checksums are right.
      const all = [...args, ...places, ...(attempts++ > 0 || isDelta ? ['--delta'] : [])];
      const how = { signal, data, timeout: WHILE_ADVANCING, onError: fileLog(() => expected, note) };
      return this.#runLong(`restore the backup ${label}`, all, how);
    };
    await despiteOutages(attempt, signal, () => reached);
  }

  /** The databases of a backup, without the templates. */
  async databases(label: string, signal: AbortSignal): Promise<readonly BackedUpDatabase[]> {
    const args = [STANZA, 'info', '--output=json', `--set=${label}`];
    const { stdout } = await this.#run('read the repository', args, { signal });
    const listed = z.array(z.object({ name: z.string(), oid: z.coerce.number() })).nullish();
    const [info] = z
      .tuple([z.object({ backup: z.array(z.object({ 'database-ref': listed })) })])
      .parse(JSON.parse(stdout));
    const { databases } = await this.#sizes(label, signal);
    return info.backup
      .flatMap((one) => one['database-ref'] ?? [])
      .map((one) => ({ ...one, size: databases.get(String(one.oid)) ?? 0 }));
  }

  /** Only the manifest has the sizes, in one line for each file. `tablespaces` and `databases` have their bytes by OID. */
  async #sizes(
    label: string,
    signal: AbortSignal,
  ): Promise<Workload & Record<'tablespaces' | 'databases', Map<string, number>>> {
    const found = {
      files: 0,
      bytes: 0,
      tablespaces: new Map<string, number>(),
      databases: new Map<string, number>(),
    };
    const onLine = (line: string): void => {
      const [, oid, size] = /^pg_(?:data|tblspc\/(\d+)|tblspc)\/.*[{,]"size":(\d+)/.exec(line) ?? [];
      if (size === undefined) return;
      found.files += 1;
      found.bytes += Number(size);
      if (oid !== undefined) found.tablespaces.set(oid, (found.tablespaces.get(oid) ?? 0) + Number(size));
      const [, database] = /^(?:pg_data\/base|pg_tblspc\/\d+\/PG_\w+)\/(\d+)\//.exec(line) ?? [];
      if (database !== undefined)
        found.databases.set(database, (found.databases.get(database) ?? 0) + Number(size));
    };
    const args = ['repo-get', `${BACKUP_FOLDER}/${label}/backup.manifest`];
    await this.#run('read the repository', args, { signal, timeout: WHILE_ADVANCING, onLine });
    return found;
  }

  /** Copies a WAL file from the archive. @param data a data directory of the same system */
  async fetch(name: string, path: string, data: string, signal: AbortSignal): Promise<void> {
    const args = [STANZA, `--pg1-path=${data}`, 'archive-get', name, path];
    await this.#run(`read the WAL file ${name}`, args, { signal, timeout: WHILE_ADVANCING });
  }

  async tablespaces(label: string, signal: AbortSignal): Promise<readonly Tablespace[]> {
    const args = [STANZA, 'info', '--output=json', `--set=${label}`];
    const { stdout } = await this.#run('read the repository', args, { signal });
    const tablespace = z.array(z.object({ oid: z.coerce.number(), destination: z.string() })).nullish();
    const [info] = z
      .tuple([z.object({ backup: z.array(z.object({ tablespace })) })])
      .parse(JSON.parse(stdout));
    const found = info.backup.flatMap((one) => one.tablespace ?? []);
    if (found.length === 0) return [];
    const { tablespaces } = await this.#sizes(label, signal);
    return found.map(({ oid, destination }) => ({
      part: `pg_tblspc/${oid}`,
      location: destination,
      size: tablespaces.get(String(oid)) ?? 0,
    }));
  }

  async #runLong(what: string, args: readonly string[], how: RunOptions): Promise<void> {
    // There is one line for each file, so only the end is kept.
    const output = { maxOutput: 16_384, keepsEnd: true };
    await this.#run(what, [STANZA, ...args, '--log-level-stderr=detail'], { ...how, ...output });
  }

  async #run(
    what: string,
    args: readonly string[],
    { data = '', ...how }: RunOptions,
    accepted: readonly number[] = [],
  ): Promise<ExecResult> {
    // Variables such as PGBACKREST_REPO1_PATH would override the file.
    const environment = {
      LC_ALL: 'C',
      PATH: env['PATH'] ?? '/usr/bin',
      // A statement_timeout of the site would cancel the checkpoint at the start of a backup.
      PGOPTIONS: SESSION_OPTIONS,
      [DATA_DIRECTORY_VARIABLE]: data,
      ...how.environment,
    };
    const program = [
      'pgbackrest',
      `--config=${this.#file}`,
      ...(how.timeout === undefined ? [GIVE_UP_SOON] : []),
    ];
    const result = await exec('env', [...program, ...args], {
      timeout: SHORT,
      what: `pgBackRest on ${this.#options.member} tried to ${what}`,
      ...how,
      environment,
    });
    if (result.status === 0 || accepted.includes(result.status)) return result;
    if (result.status === 127)
      throw this.#error(what, `it is not installed. Run there: ${platform.commands.install('pgbackrest')}`);
    // Newer versions write an error in the configuration to stdout.
    const found = /ERROR: [^]*/.exec(result.stderr) ?? /ERROR: \[\d+\].*/.exec(result.stdout);
    throw this.#error(
      what,
      found?.[0] ?? result.stderr,
      OUTAGES.includes(result.status) ? Outage : PgBackRestError,
    );
  }

  #error(what: string, output: string, Kind = PgBackRestError): PgcmError {
    return new Kind(this.#options.member, what, reasonIn(output));
  }
}
