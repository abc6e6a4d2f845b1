import { constants, lstat, mkdir, open, readlink, type FileHandle } from 'node:fs/promises';
import { hostname } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { hasCode, PgcmError } from '../domain/errors.js';
import type { Milliseconds } from '../domain/time.js';
import { exec, WHILE_ADVANCING, type ExecOptions } from '../util/exec.js';
import { moveTree, removeFile, removeOwnFolder, removeTree } from '../util/files/folders.js';
import { heldPath, inFolder, inRealFolder, isGuarded, readGuarded } from '../util/files/guarded-paths.js';
import { ifExists } from '../util/files/if-exists.js';
import { makeOpenFolders } from '../util/files/new-folders.js';
import { syncFolder, writeDurably } from '../util/files/durable-write.js';

/** Who may read a file. */
export interface Access {
  /** For chown: `USER:GROUP`. */
  readonly owner: string;
  readonly mode: number;
}

export const worldReadable: Access = { owner: 'root:root', mode: 0o644 };
/** Readable by the group pgcm. On Debian, PgBouncer and PostgreSQL run as the user postgres, which is in this group. */
export const groupReadable: Access = { owner: 'root:pgcm', mode: 0o640 };
export const onlyPostgres: Access = { owner: 'postgres:postgres', mode: 0o600 };
/** Readable only by the join service, which admits new hosts. For secrets that the user postgres must not read. */
export const onlyJoinService: Access = { owner: 'pgcm:pgcm', mode: 0o600 };

export interface SystemRunOptions {
  /** The system user that runs the program. The default is root. */
  readonly as?: string;
  readonly input?: string | Buffer;
  readonly timeout?: ExecOptions['timeout'];
  readonly environment?: NonNullable<ExecOptions['environment']>;
  /** The name of the command in error messages. The default is the program with its arguments. */
  readonly what?: string;
}

/** How long a program may stand still. While it works, it has no limit. */
const STALL: Milliseconds = 60_000;

/** systemctl sleeps while systemd works, so this outlasts systemd's own limits. PgBouncer's stop waits for transactions. */
const SYSTEMCTL_STALL: Milliseconds = 300_000;

/**
 * Runs programs and writes files on this host, as root. No mode of a file or folder depends on the umask. No other
 * user's link leads it further than that user could go: see guarded-paths.ts.
 */
export class System {
  readonly #signal: AbortSignal;

  constructor(signal: AbortSignal) {
    this.#signal = signal;
  }

  /** Runs a program and returns its stdout. @throws PgcmError with the code `unavailable` if the program fails */
  async run(program: string, args: readonly string[], options: SystemRunOptions = {}): Promise<string> {
    const [file, all] = command(program, args, options);
    const { status, stdout, stderr } = await exec(file, all, this.#limits(program, options));
    if (status === 0) return stdout.trim();
    // The error message is on the last line. Earlier lines may be just log output. But psql adds a context after it.
    const lines = (stderr.trim() || stdout.trim()).split('\n');
    const why = lines.findLast((line) => /^(psql:\S+ )?ERROR: {2}/.test(line)) ?? lines.at(-1);
    throw new PgcmError(
      'unavailable',
      `${options.what ?? [file, ...all].join(' ')}: exit status ${status}: ${why}`,
    );
  }

  /** Whether the program exits with status 0. Throws if the program cannot be started. */
  async succeeds(program: string, args: readonly string[], options: SystemRunOptions = {}): Promise<boolean> {
    const [file, all] = command(program, args, options);
    const { status } = await exec(file, all, this.#limits(program, options));
    return status === 0;
  }

  #limits(program: string, options: SystemRunOptions): ExecOptions {
    const stall = program === 'systemctl' ? SYSTEMCTL_STALL : STALL;
    return { timeout: { advancing: { stall } }, ...options, signal: this.#signal };
  }

  /** Deletes a file, if it exists. */
  async removeFile(path: string): Promise<void> {
    await ifExists(inParent(path, removeFile));
  }

  /** Deletes folders of pgcm. Other disks that are mounted in them stay, and so do the real paths in `spared`. */
  async removeFolders(folders: readonly string[], spared: readonly string[] = []): Promise<void> {
    for (const folder of folders) await removeOwnFolder(folder, spared);
  }

  /** Moves a file or folder, also to another disk. If `to` exists, that gets a number, as with mv --backup. */
  async move(from: string, to: string): Promise<void> {
    let number = 1;
    while (await this.exists(`${to}.~${number}~`)) number += 1;
    await ifExists(inParent(to, (held) => moveTree(held, `${held}.~${number}~`)));
    const how = ['--archive', '--one-file-system', '--no-target-directory'];
    await inParent(from, (source) =>
      inParent(to, (target) => this.run('cp', [...how, '--', source, target], { timeout: WHILE_ADVANCING })),
    );
    await this.run('sync', ['--file-system', to], { timeout: WHILE_ADVANCING });
    await removeTree(from);
  }

  /** Returns the content of a file, or undefined if the file does not exist. */
  async read(path: string): Promise<string | undefined> {
    return (await ifExists(readGuarded(path)))?.toString();
  }

  /** Creates a file if it is missing. An existing file is kept, because an administrator may have edited it. */
  async create(path: string, content: string, access: Access): Promise<void> {
    if ((await this.read(path)) === undefined) await this.write(path, content, access);
  }

  /**
   * Replaces a file atomically and durably. Creates a missing parent folder. Never writes through a symbolic
   * link: another user may own the folder, and could point a link at one of root's files.
   * @returns whether the content has changed
   */
  async write(path: string, content: string | Buffer, access: Access): Promise<boolean> {
    const bytes = Buffer.from(content);
    const present = await ifExists(readGuarded(path)).catch((error: unknown) => {
      if (!hasCode(error, 'refused')) throw error;
    });
    const isSame = present?.equals(bytes) === true;
    await makeOpenFolders(dirname(path));
    await inParent(path, async (held) => {
      if (isSame && (await this.#keep(held, access))) return;
      await writeDurably(held, bytes, { setAccess: (file) => this.#setAccess(file, access) });
    });
    return !isSame;
  }

  /** Corrects the owner and mode of a file that has the right content. @returns false if it must be replaced instead */
  async #keep(path: string, access: Access): Promise<boolean> {
    if (await isLink(path)) return true;
    const file = await open(path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
    try {
      // With a hard link, chown would also give away the other file.
      const found = await file.stat();
      if (!found.isFile() || found.nlink > 1) return false;
      await this.#setAccess(file, access);
    } finally {
      await file.close();
    }
    // An earlier run may have been killed right after its rename.
    await syncFolder(dirname(path));
    return true;
  }

  async #setAccess(file: FileHandle, { owner, mode }: Access): Promise<void> {
    const path = await readlink(heldPath(file));
    const args = isGuarded() ? [owner, heldPath(file)] : ['--no-dereference', owner, path];
    await this.run('chown', args, { what: `chown ${owner} ${path}` });
    await file.chmod(mode);
  }

  /** Creates a folder, or changes its owner and mode. @throws PgcmError `refused` if the path is a link */
  async folder(path: string, { owner, mode }: Access): Promise<void> {
    if (await isLink(path)) {
      const problem = `cannot chown ${path} on ${hostname()} to ${owner}, because it is a symbolic link`;
      throw new PgcmError(
        'refused',
        `${problem}. Replace the link with a directory, and run this command again`,
      );
    }
    await makeOpenFolders(dirname(path));
    await inParent(path, async (held) => {
      await mkdir(held, { recursive: true, mode: 0o700 });
      await inRealFolder(held, async (_, folder) => {
        // Like chmod(1), this keeps the setgid bit of a folder.
        await this.#setAccess(folder, { owner, mode: mode | ((await folder.stat()).mode & 0o2000) });
      });
    });
  }

  async exists(path: string): Promise<boolean> {
    return (await ifExists(lstat(path))) !== undefined;
  }

  isActive(unit: string): Promise<boolean> {
    return this.succeeds('systemctl', ['is-active', '--quiet', unit]);
  }

  /** Starts these units now and at every boot. */
  async enable(...units: readonly string[]): Promise<void> {
    if (await this.succeeds('systemctl', ['enable', '--now', '--quiet', ...units])) return;
    const flags = units.map((unit) => `--unit ${unit}`).join(' ');
    const advice = `To see why, run on ${hostname()}: journalctl ${flags} --lines 20`;
    throw new PgcmError('unavailable', `systemd could not start ${units.join(' and ')}. ${advice}`);
  }
}

export { shellWord } from '../util/text/shell-word.js';

/** Gives `work` a form of `path` whose folder nobody can swap. */
export function inParent<T>(path: string, work: (held: string) => Promise<T>): Promise<T> {
  return inFolder(dirname(path), (parent) => work(join(parent, basename(path))));
}

async function isLink(path: string): Promise<boolean> {
  return (await ifExists(lstat(path)))?.isSymbolicLink() === true;
}

function command(
  program: string,
  args: readonly string[],
  { as }: SystemRunOptions,
): readonly [string, readonly string[]] {
  return as === undefined ? [program, args] : ['runuser', ['-u', as, '--', program, ...args]];
}
