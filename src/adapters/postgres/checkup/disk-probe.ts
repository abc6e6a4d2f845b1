import { spawn, type ChildProcess } from 'node:child_process';
import { join, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import type { DiskProbe, Volume, WriteOutcome } from '../../../domain/checks/disk-health.js';
import { PgcmError } from '../../../domain/errors.js';
import type { Milliseconds } from '../../../domain/time.js';
import { runWithDeadline } from '../../../util/time/deadline.js';

/**
 * Answers each line `ACTION PATH` with `ACTION PATH=ANSWER`, from a process of its own. Paths are in hex. A write sets
 * the time of a folder, so it needs no free space, and leaves no file for a backup or pg_rewind to copy.
 */
const PROGRAM = String.raw`
  use IO::Handle;
  use Errno;
  use Time::HiRes qw(clock_gettime CLOCK_MONOTONIC);
  ($0, $|, $SIG{CHLD}) = ('pgcm-disk-check', 1, 'IGNORE');
  sub answer {
    my ($action, $path) = @_;
    return (stat $path)[0] if $action eq 'device';
    if ($action eq 'links') {
      opendir(my $folder, $path) or return $!{ENOENT} ? '' : 'untried';
      return join ',', map { unpack 'H*', $_ } grep { defined } map { readlink "$path/$_" } sort(readdir $folder);
    }
    my ($began, $folder) = clock_gettime(CLOCK_MONOTONIC);
    open($folder, '<', $path) and utime(undef, undef, $folder) and $folder->sync
      and return 1000 * (clock_gettime(CLOCK_MONOTONIC) - $began);
    return (grep { $!{$_} } qw(EIO EROFS ENXIO ENODEV ESTALE ENOTCONN EUCLEAN ETIMEDOUT)) ? 'failed' : 'untried';
  }
  while (my $line = <STDIN>) {
    chomp $line;
    my $child = fork;
    print "$line=untried\n" unless defined $child;
    next if $child // 1;
    my ($action, $hex) = split ' ', $line;
    print "$line=" . answer($action, pack 'H*', $hex) . "\n";
    exit;
  }`;

/** After this time, the list of file systems is made without the answer of a disk. */
const LOOK_LIMIT: Milliseconds = 2_000;

export interface ProbedFolders {
  readonly data: string;
  readonly state: string;
  /** Only etcd may write there. So it counts only if it shares a file system with another folder. */
  readonly etcd: string;
}

/**
 * Tests disks from a child process. In this process, each hanging disk would occupy one of Node's four threads for
 * files, and a healthy disk would seem to hang once they are all taken. The child forks but starts no program, because
 * that would need a disk too.
 */
export class ForkingDiskProbe implements DiskProbe {
  readonly #folders: ProbedFolders;
  /** A question is never asked twice at the same time, so processes cannot pile up on a hanging disk. */
  readonly #open = new Map<string, Promise<string>>();
  readonly #answers = new Map<string, (answer: string | Error) => void>();
  readonly #lastLooks = new Map<string, string>();
  #child: ChildProcess | undefined;

  constructor(folders: ProbedFolders) {
    this.#folders = folders;
  }

  async volumes(): Promise<readonly Volume[]> {
    const { data, state, etcd } = this.#folders;
    const links = join(data, 'pg_tblspc');
    const tablespaces = (await this.#look('links', links)).split(',').filter((hex) => hex !== '');
    const folders = [
      ['data', data],
      ['wal', join(data, 'pg_wal')],
      ...tablespaces.map(
        (hex) => ['tablespace', resolve(links, Buffer.from(hex, 'hex').toString())] as const,
      ),
      ['state', state],
      ['etcd', etcd],
    ] as const;
    const devices = await Promise.all(folders.map(([, path]) => this.#look('device', path)));
    const volumes = new Map<string, Volume>();
    for (const [index, [use, folder]] of folders.entries()) {
      const device = devices[index] || folder;
      const { path = folder, holds = [] } = volumes.get(device) ?? {};
      if (use !== 'etcd' || holds.length > 0)
        volumes.set(device, { path, holds: [...new Set([...holds, use])] });
    }
    return [...volumes.values()];
  }

  async write(path: string): Promise<WriteOutcome> {
    const answer = await this.#ask('write', path);
    return answer === 'failed' || answer === 'untried' ? answer : Number(answer);
  }

  close(): void {
    this.#end(this.#child, 'it was closed');
  }

  /** Without an answer, the last one still holds. */
  async #look(action: 'links' | 'device', path: string): Promise<string> {
    const answer = await runWithDeadline(path, LOOK_LIMIT, new AbortController().signal, () =>
      this.#ask(action, path),
    ).catch(() => 'untried');
    if (answer !== 'untried') this.#lastLooks.set(action + path, answer);
    return this.#lastLooks.get(action + path) ?? '';
  }

  #ask(action: 'links' | 'device' | 'write', path: string): Promise<string> {
    const question = `${action} ${Buffer.from(path).toString('hex')}`;
    const asked =
      this.#open.get(question) ??
      new Promise<string>((fulfil, reject) => {
        (this.#child ??= this.#start()).stdin?.write(`${question}\n`);
        this.#answers.set(question, (answer) => (answer instanceof Error ? reject(answer) : fulfil(answer)));
      }).finally(() => [this.#open, this.#answers].forEach((map) => map.delete(question)));
    this.#open.set(question, asked);
    return asked;
  }

  #start(): ChildProcess {
    const child: ChildProcess = spawn('perl', ['-e', PROGRAM], {
      stdio: ['pipe', 'pipe', 'ignore'],
      cwd: '/',
    });
    child.on('error', (error) => this.#end(child, error.message));
    child.on('exit', (status, signal) => this.#end(child, `it exited with ${signal ?? `status ${status}`}`));
    child.stdin?.on('error', () => undefined);
    if (child.stdout)
      createInterface(child.stdout).on('line', (line) => {
        const [question = '', answer = ''] = line.split('=');
        this.#answers.get(question)?.(answer);
      });
    return child;
  }

  #end(child: ChildProcess | undefined, why: string): void {
    if (child !== this.#child) return;
    this.#child = undefined;
    child?.stdin?.destroy();
    child?.stdout?.destroy();
    const text = `pgcm cannot run perl to test the disks of this host: ${why}. To check, run: perl -MTime::HiRes -e 1`;
    for (const answer of this.#answers.values()) answer(new PgcmError('unavailable', text));
  }
}
