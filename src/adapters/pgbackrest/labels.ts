import { replaceDurably } from '../postgres/files.js';
import { BACKUP_FOLDER, type PgBackRest } from './pgbackrest.js';

/**
 * pgBackRest names a backup after the local time, and refuses a name that is not later than all before it, even expired
 * ones. So it gets a time zone of its own: UTC, or as far ahead as the labels from another zone or a wrong clock demand.
 * The times that it records do not depend on the zone.
 * @param file is overwritten with the zone
 * @returns the value for TZ
 */
export async function labelZone(
  tool: Pick<PgBackRest, 'list'>,
  file: string,
  now: number,
  signal: AbortSignal,
): Promise<string> {
  const names = async (folder: string): Promise<readonly string[]> => [
    ...(await tool.list(folder, signal)).keys(),
  ];
  const history = `${BACKUP_FOLDER}/backup.history`;
  const year = (await names(history))
    .filter((name) => /^\d{4}$/.test(name))
    .sort()
    .at(-1);
  const labels = [
    ...(await names(BACKUP_FOLDER)),
    ...(year === undefined ? [] : await names(`${history}/${year}`)),
  ];
  const latest =
    labels
      .flatMap((label) => label.match(/\d{8}-\d{6}(?=[FDI])/g) ?? [])
      .sort()
      .at(-1) ?? '';
  const ahead = Date.parse(latest.replace(/(....)(..)(..)-(..)(..)(..)/, '$1-$2-$3T$4:$5:$6Z')) - now;
  if (!(ahead > 0)) return 'UTC0';
  await replaceDurably(file, zoneFile(Math.ceil(ahead / 1_000) + 1));
  return `:${file}`;
}

/** A zone with one fixed offset, in the format of tzfile(5). An offset in TZ itself cannot exceed a day. */
function zoneFile(seconds: number): Buffer {
  const [typeCount, nameLength, offset, name] = [36, 40, 44, 50];
  const file = Buffer.alloc(name + 4);
  file.write('TZif');
  file.writeUInt32BE(1, typeCount);
  file.writeUInt32BE(4, nameLength);
  file.writeInt32BE(Math.min(seconds, 2 ** 31 - 1), offset);
  file.write('LBL', name);
  return file;
}
