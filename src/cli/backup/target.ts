import { quote } from '../../domain/address.js';
import { PgcmError } from '../../domain/errors.js';
import type { Target } from '../../domain/backup/restore-target.js';
import { parsePosition } from '../../domain/replication/wal-position.js';
import { localTime } from '../operations/time.js';

/** As in PostgreSQL's log and output, or in ISO 8601. */
const TIME = /^(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d)(:\d\d(?:\.\d+)?)? ?(Z|UTC|GMT|[+-]\d\d(?::?\d\d)?)?$/i;

const wrong = (why: string): PgcmError => new PgcmError('usage', `--to: ${why}`);

/** @throws PgcmError `usage` */
export function parseTarget(given: string, now: Date): Target {
  const text = given.trim();
  if (text === 'latest') return { kind: 'end' };
  const position = parsePosition(text);
  if (position !== undefined) return { kind: 'position', position };
  if (/^point:[^\0\n\r]{1,63}$/.test(text)) return { kind: 'point', name: text.slice('point:'.length) };
  const [, day, clock = '', seconds = '', zone] = TIME.exec(text) ?? [];
  const example = `'${localTime(now)}'`;
  if (day === undefined)
    throw wrong(
      `${quote(text)} is not valid. Give a time such as ${example}, a WAL position, point:NAME, or latest`,
    );
  if (zone === undefined)
    throw wrong(
      `${quote(text)} has no time zone, and a wrong guess would cost hours of data. Add it. This host's zone is ${localTime(now).split(' ').at(-1) ?? ''}`,
    );
  const offset = /^[a-z]/i.test(zone)
    ? 'Z'
    : `${zone.slice(0, 3)}:${zone.length > 3 ? zone.slice(-2) : '00'}`;
  const time = new Date(`${day}T${clock}${seconds}${offset}`);
  // JavaScript would take 30 February for a day in March.
  if (Number.isNaN(time.getTime()) || new Date(day).getUTCDate() !== Number(day.slice(8)))
    throw wrong(`there is no ${quote(text)}`);
  if (time > now) throw wrong(`${quote(text)} is in the future. It is ${localTime(now)} now`);
  return { kind: 'time', time };
}
