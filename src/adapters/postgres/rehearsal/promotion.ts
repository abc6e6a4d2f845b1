import { access, constants, readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { UNLOADED, type Failure } from '../../../domain/checks/rehearsal.js';
import { whyNotWritable } from '../../../util/files/can-write.js';
import { exec } from '../../../util/exec.js';
import { textOf, type Session } from '../client/connection.js';
import type { ServerOptions } from '../options.js';
import { unloadedEdits } from './unloaded.js';

const NEEDS = `
  SELECT current_setting('max_replication_slots')::int AS slots,
         (SELECT count(*)::int FROM pg_replication_slots WHERE slot_type = 'logical') AS logical,
         current_setting('recovery_end_command') AS command`;

const MOST_EDITS = 5;

const TABLESPACES = 'SELECT oid::text, spcname::text AS name FROM pg_tablespace WHERE oid >= 16384';

/**
 * Tries what a standby needs only when it is promoted, or as a primary.
 * @param standbys how many standbys it would then have
 */
export async function tryPromotion(
  options: ServerOptions,
  session: Session,
  standbys: number,
  signal: AbortSignal,
): Promise<readonly Failure[]> {
  const { member, dataDirectory, stateDirectory } = options;
  const failures: Failure[] = [];
  const note = (about: string, why: string | undefined): void => {
    if (why !== undefined) failures.push({ part: 'promotion', member, about, why });
  };
  note('data', await whyNotWritable(dataDirectory));
  note('wal', await whyNotWritable(join(dataDirectory, 'pg_wal')));
  note('files', await whyLocked(dataDirectory));
  note('state', await whyNotWritable(stateDirectory));
  for (const { oid, name } of await session.query(TABLESPACES)) {
    const folder = join(dataDirectory, 'pg_tblspc', textOf(oid));
    const entries = await readdir(folder).catch((): readonly string[] => []);
    if (!entries.some((entry) => entry.startsWith('PG_')))
      note(
        textOf(name),
        `the tablespace ${textOf(name)} has no files in ${folder}. Perhaps a disk is not mounted`,
      );
  }
  const [{ slots, logical, command } = {}] = await session.query(NEEDS);
  const needed = standbys + Number(logical);
  if (Number(slots) < needed)
    note('slots', `max_replication_slots is ${Number(slots)}, but it would need ${needed} slots`);
  note('recovery_end_command', await whyNotRunnable(options, textOf(command), signal));
  const edits = await unloadedEdits(dataDirectory, session);
  if (edits.length > 0) note(UNLOADED, edits.slice(0, MOST_EDITS).join(', '));
  return failures;
}

/** PostgreSQL takes a postgresql.auto.conf that it may not read for a missing one, and says nothing. */
async function whyLocked(data: string): Promise<string | undefined> {
  const { R_OK, W_OK, X_OK } = constants;
  for (const name of await readdir(data).catch((): readonly string[] => [])) {
    const isFolder = /^(base|global|pg_(?!log$)[a-z_]+)$/.test(name);
    if (!isFolder && name !== 'postgresql.auto.conf') continue;
    const path = join(data, name);
    const error = await access(path, isFolder ? R_OK | W_OK | X_OK : R_OK | W_OK).catch(
      (thrown: unknown) => thrown,
    );
    if ((error as NodeJS.ErrnoException | undefined)?.code === 'EACCES')
      return `PostgreSQL may not read or write ${path}. Check its owner and its mode`;
  }
  return undefined;
}

/** PostgreSQL ends its promotion with a crash if the shell cannot run this command. */
async function whyNotRunnable(
  { dataDirectory, local }: ServerOptions,
  command: string,
  signal: AbortSignal,
): Promise<string | undefined> {
  const [, program] = /^\s*([\w./-]+)(?:\s|$)/.exec(command) ?? [];
  if (program === undefined) return undefined;
  const script = 'cd "$1" && case $2 in */*) test -x "$2" ;; *) command -v "$2" ;; esac';
  const { status } = await exec('sh', ['-c', script, 'sh', dataDirectory, program], {
    signal,
    timeout: local.timeout,
  });
  return status === 0
    ? undefined
    : `recovery_end_command needs ${program}, which is missing or not executable`;
}
