import { quote } from '../../domain/address.js';
import { PgcmError } from '../../domain/errors.js';
import { describeTarget, type Target, AS_REPLAYED } from '../../domain/backup/restore-target.js';
import { parsePosition } from '../../domain/replication/wal-position.js';
import { formatAge } from '../../domain/spans.js';
import { instantOf, localTime, parseTime, type Instant } from '../../util/text/times.js';
import { formatOffset, localZone } from '../../util/text/zones.js';

const wrong = (why: string): PgcmError => new PgcmError('usage', `--to: ${why}`);

/** @throws PgcmError `usage` */
export function parseTarget(given: string, now: Date): Target {
  const text = given.trim();
  if (text === 'latest') return { kind: 'end' };
  const position = parsePosition(text);
  if (position !== undefined) return { kind: 'position', position };
  if (/^point:[^\0\n\r]{1,63}$/.test(text)) return { kind: 'point', name: text.slice('point:'.length) };
  const instant = instantIn(text, now);
  if (instant.time > now) throw wrong(`${quote(text)} is in the future. It is ${localTime(now)} now`);
  return { kind: 'time', ...instant };
}

/** The target for the first member of a new cluster. */
export const firstTarget = (to: string): Target =>
  to === '' || to === AS_REPLAYED ? { kind: 'end' } : parseTarget(to, new Date());

function instantIn(text: string, now: Date): Instant {
  const typed = parseTime(text, now);
  if (typed === undefined)
    throw wrong(
      `${quote(text)} is not valid. Give a time such as '${localTime(now)}' or '10 minutes ago', an LSN, point:NAME, or latest`,
    );
  if (!typed.ok) throw wrong(typed.why);
  const { value } = typed;
  if ('time' in value) return value;
  if (value.day === undefined) throw wrong(`${quote(text)} has no date. Write it like '${localTime(now)}'`);
  if (value.zone === undefined)
    throw wrong(
      `${quote(text)} has no time zone, and a wrong guess would cost hours of data. Add it. At that time, this host's zone was ${formatOffset(localZone(value.day + value.clock))}`,
    );
  const instant = instantOf(value, value.day, value.zone);
  if (instant.ok) return instant.value;
  throw wrong(instant.why);
}

/** For the administrator to check before anything happens. */
export function targetInWords(target: Target): string {
  if (target.kind !== 'time') return describeTarget(target);
  const { time, micros = 0 } = target;
  return `${localTime(time, micros)} (${formatAge(Date.now() - time.getTime())} ago)`;
}
