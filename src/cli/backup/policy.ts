import type { ConfigOf } from '../../config/options.js';
import { quote } from '../../domain/address.js';
import { DAY, type BackupPolicy } from '../../domain/backup/backup.js';
import { withToolOptions } from '../../domain/backup/backup-options.js';
import { PgcmError } from '../../domain/errors.js';
import type { Milliseconds } from '../../domain/time.js';
import { parseDuration } from '../../util/text/durations.js';

type Schedule = Omit<BackupPolicy, 'repository' | 'location' | 'isOn'>;

const wrong = (why: string): PgcmError => new PgcmError('usage', why);

/** What the command does not name stays as it is. @throws PgcmError `usage` */
export function scheduleOf(config: ConfigOf<'backup'>, before: Schedule | undefined, now: Date): Schedule {
  const span = (name: 'backup-every' | 'full-every' | 'verify-every'): Milliseconds | undefined => {
    const text = config[name];
    if (text === '') return undefined;
    const ms = /^\d+d$/.test(text) ? Number.parseInt(text, 10) * DAY : parseDuration(text);
    if (ms !== undefined && ms % 1_000 === 0 && (ms > 0 || name === 'verify-every')) return ms;
    throw wrong(`--${name}: ${quote(text)} is not a time span. Write it like 6h or 7d`);
  };
  const keep = config['keep-backups'] || (before?.keep ?? '14d');
  if (!/^[1-9]\d{0,4}d?$/.test(keep))
    throw wrong(`--keep-backups: ${quote(keep)} is neither days, such as 14d, nor a number of full backups`);
  const scratch = config['verify-folder'] || (before?.scratch ?? '');
  if (!/^(\/.*)?$/.test(scratch)) throw wrong(`--verify-folder: ${quote(scratch)} is not an absolute path`);
  const time = config['backup-time'];
  return {
    every: span('backup-every') ?? before?.every ?? DAY,
    offset: time === '' && before !== undefined ? before.offset : offsetOf(time || '02:00', now),
    fullEvery: span('full-every') ?? before?.fullEvery ?? 7 * DAY,
    verifyEvery: span('verify-every') ?? before?.verifyEvery ?? 7 * DAY,
    fullAfter: before?.fullAfter,
    keep,
    isKeepUnconfirmed: config['keep-backups'] === '' ? before?.isKeepUnconfirmed : undefined,
    toolOptions: withToolOptions(before?.toolOptions, config['pgbackrest-option']),
    scratch,
  };
}

/** The members may be in different time zones, so the spec has UTC. */
function offsetOf(time: string, now: Date): Milliseconds {
  const [, hours, minutes] = /^([01]?\d|2[0-3]):([0-5]\d)$/.exec(time) ?? [];
  if (hours === undefined) throw wrong(`--backup-time: ${quote(time)} is not a time of day, such as 02:00`);
  return new Date(now).setHours(Number(hours), Number(minutes), 0, 0) % DAY;
}
