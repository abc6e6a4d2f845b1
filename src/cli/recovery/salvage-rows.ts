import type { FileHandle } from 'node:fs/promises';
import { dirname, resolve } from 'node:path';
import type { PostgresOptions } from '../../adapters/postgres/client/connection.js';
import { diskOf, FOR_RUNNING_MEMBER, Room } from '../../adapters/postgres/disk/room.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import { BATCH_BYTES, TransferSession } from '../../adapters/postgres/transfer/session.js';
import { describeError, PgcmError } from '../../domain/errors.js';
import { SalvageReader } from '../../operations/get-back/salvage-file.js';
import { loadTables, saveTables, type Salvaged } from '../../operations/get-back/salvage.js';
import { openGuarded } from '../../util/files/guarded-paths.js';
import { openPrivateOutput } from '../../util/files/private-output.js';
import { progressLine, withSteps, type OnProgress } from '../../util/tasks/progress.js';
import { shellWord } from '../../util/text/shell-word.js';
import { becomeOwner } from '../backup/into.js';
import type { CommandContext } from '../context.js';
import { rowCount, script } from '../get-back/report.js';

/** `pgcm salvage --save` and `--load`. Root opens the file, so that it can be where PostgreSQL's user does not get. */

type Context = CommandContext<'salvage'>;

const showing = <T>({ stdout }: Context, work: (onProgress: OnProgress) => Promise<T>): Promise<T> =>
  withSteps((progress) => stdout.write(`  ${progressLine(progress)}\n`), work);

const unusable =
  (path: string) =>
  (error: unknown): never => {
    throw new PgcmError('refused', `cannot open ${path}: ${describeError(error)}`);
  };

export interface SaveFile {
  readonly handle: FileHandle;
  readonly free: number;
}

/** An earlier file may be the only copy of its rows. A save that fails leaves an empty one, which the next may use. */
export async function openForSaving(path: string): Promise<SaveFile> {
  const handle = await openPrivateOutput(path).catch(unusable(path));
  const { free, size } = await diskOf(dirname(resolve(path)));
  return {
    handle,
    free: Math.max(0, free - Math.min(size * FOR_RUNNING_MEMBER.share, FOR_RUNNING_MEMBER.most)),
  };
}

export async function save(
  context: Context,
  server: PostgresOptions,
  { handle, free }: SaveFile,
): Promise<void> {
  const { config, signal, stdout } = context;
  try {
    using old = await TransferSession.open({ ...server, database: config.database }, 'the old data', signal);
    const output = { free, write: (data: Buffer | string) => handle.writeFile(data) };
    const rows = await showing(context, (onProgress) => saveTables(old, config.table, output, onProgress));
    await handle.sync();
    stdout.write(
      `Done: saved ${rowCount(rows)}. Copy the file to the primary, and run there: pgcm salvage --load ${shellWord(config.save)}\n`,
    );
  } catch (error) {
    await handle.truncate();
    throw error;
  } finally {
    await handle.close();
  }
}

export async function load(context: Context, options: ServerOptions): Promise<void> {
  const { config, signal, stdout } = context;
  await using handle = await openGuarded(resolve(config.load)).catch(unusable(config.load));
  await becomeOwner(undefined, signal);
  const file = new SalvageReader(
    handle.createReadStream({ highWaterMark: BATCH_BYTES, autoClose: false }),
    config.load,
  );
  const room = new Room('the copy', options.member, FOR_RUNNING_MEMBER);
  const isForced = config.force && context.flags?.has('force') === true;
  const salvaged = await showing(context, (onProgress) =>
    room.watching(signal, (on) => loadTables({ options, room, isForced, onProgress, signal: on }, file)),
  );
  stdout.write(describeSalvaged(salvaged));
}

function describeSalvaged({ database, schemas, tables }: Salvaged): string {
  const parts = tables.map(({ name, copy, differences }) => {
    const whole = `${name}\n  ${copy.name}: all ${rowCount(copy.rows)} of the old host\n`;
    if (differences === undefined)
      return `${whole}  The cluster lacks this table, or one of its columns, so nothing was compared.\n`;
    const { missing, extra, insert } = differences;
    return `${whole}  ${missing.name}: ${rowCount(missing.rows)} that the cluster lacks. They were lost, or were deleted or changed since
  ${extra.name}: ${rowCount(extra.rows)} that only the cluster has. Their deletion or change was lost, or they were written since
${missing.rows === 0 ? '' : `  Delete from the first list what should stay away, and add the rest:\n${script([insert])}`}`;
  });
  return `Done: the rows are in the database ${database}, beside its tables, which are unchanged. Use: pgcm psql ${shellWord(database)}

${parts.join('\n')}
Afterwards:
${script(schemas.map((schema) => `DROP SCHEMA ${schema} CASCADE`))}`;
}

export function howToSalvage(name: string, { socketDir, port }: PostgresOptions): string {
  return `A read-only server has the data of ${name}. The cluster is unchanged.

Connect: runuser -u postgres -- env -C / psql -X -h ${shellWord(socketDir)} -p ${port} DATABASE

To get back the tables that the lost commits changed:
1. Here, save them:  pgcm salvage --database DATABASE --table TABLE --save /root/rows
2. Copy that file to the primary, and list the rows that differ there:  pgcm salvage --load /root/rows

Afterwards, discard the data of ${name}: pgcm rejoin
`;
}
