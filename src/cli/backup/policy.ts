import type { ConfigOf } from '../../config/options.js';
import { quote } from '../../domain/address.js';
import { DAY, type BackupPolicy } from '../../domain/backup/backup.js';
import { withToolOptions } from '../../domain/backup/backup-options.js';
import { PgcmError } from '../../domain/errors.js';
import type { Milliseconds } from '../../domain/time.js';
import { parseDuration } from '../../util/text/durations.js';
import { parseTime } from '../../util/text/times.js';
import { localZone } from '../../util/text/zones.js';

type Schedule = Omit<BackupPolicy, 'repository' | 'location' | 'isOn'>;

const wrong = (why: string): PgcmError => new PgcmError('usage', why);

/** What the command does not name stays as it is. @throws PgcmError `usage` */
export function scheduleOf(config: ConfigOf<'backup'>, before: Schedule | undefined, now: Date): Schedule {
  const span = (name: 'backup-every' | 'full-every' | 'verify-every'): Milliseconds | undefined => {
    const text = config[name];
    if (text === '') return undefined;
    const ms = spanOf(name, text);
    if (ms === 0 && name !== 'verify-every') throw wrong(`--${name} must be more than 0, such as 6h or 7d`);
    if (ms % 1_000 === 0) return ms;
    throw wrong(`--${name}: ${quote(text)} is no whole number of seconds`);
  };
  const keep = config['keep-backups'] === '' ? (before?.keep ?? '14d') : keepOf(config['keep-backups']);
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

function spanOf(name: string, text: string): Milliseconds {
  const span = parseDuration(text);
  if (span.ok) return span.value;
  throw wrong(`--${name}: ${span.why}`);
}

/** A number of full backups, or of days with a `d`. pgBackRest knows no other unit. */
function keepOf(text: string): string {
  const isCount = /^\s*\d+\s*$/.test(text);
  const count = isCount ? Number(text) : spanOf('keep-backups', text) / DAY;
  if (Number.isInteger(count) && count >= 1 && count < 100_000) return isCount ? `${count}` : `${count}d`;
  throw wrong(
    `--keep-backups: ${quote(text)} is neither whole days, such as 14d, nor a number of full backups`,
  );
}

/** The members may be in different time zones, so the spec has UTC. */
function offsetOf(text: string, now: Date): Milliseconds {
  const typed = parseTime(text, now);
  if (typed?.ok === false) throw wrong(`--backup-time: ${typed.why}`);
  if (typed === undefined || 'time' in typed.value || typed.value.day !== undefined)
    throw wrong(`--backup-time: ${quote(text)} is not a time of day, such as 02:00`);
  const { clock, micros, zone = localZone } = typed.value;
  if (clock % 1_000 !== 0 || micros !== 0)
    throw wrong(`--backup-time: ${quote(text)} has a fraction of a second`);
  return (clock - zone(now.getTime()) + DAY) % DAY;
}
