import type { LogEntry } from '../../../domain/observation/logs.js';
import { unlessThrown } from '../../../util/outcomes.js';
import { instantsOf, localZone, parseZone, type TimeZone } from '../../../util/text/zones.js';
import { piecesOf } from '../output/log-pieces.js';

export interface ReadEntry {
  /** Undefined for the output of another program, such as archive_command. */
  readonly at: number | undefined;
  readonly text: string;
}

/** Reads a part of a file, which may begin and end in the middle of an entry. */
export type LogFormat = (text: string, clock: LogClock) => readonly ReadEntry[];

/** %m and %t, or %n. */
const TIME =
  /(\d{4}-\d\d-\d\d) (\d\d:\d\d:\d\d(?:\.\d+)?) ([A-Za-z]{1,6}|[+-]\d\d(?::?\d\d)?)\b|\b(\d{10}\.\d{3})\b/;

const QUARTER_HOUR = 900_000;

/** Reads the times in a log. Each names its zone, so log_timezone may have changed. */
export class LogClock {
  readonly #zone: TimeZone;
  readonly #offsets = new Map<string, number>();

  /** @param zone log_timezone, for an ambiguous name such as CST. Without it, that of the host counts. */
  constructor(zone: string) {
    const read = parseZone(zone);
    this.#zone = read.ok ? read.value : localZone;
  }

  /** Finds the first time. @returns the text without it, if it stands at the start */
  read(text: string, within = text.length): ReadEntry {
    const found = TIME.exec(text.slice(0, within));
    if (found === null) return { at: undefined, text };
    const [whole, day, time, name = '', epoch] = found;
    const shown = Date.parse(`${day}T${time}Z`);
    const at = epoch === undefined ? shown - this.#offset(name, shown) : Math.round(Number(epoch) * 1_000);
    if (Number.isNaN(at)) return { at: undefined, text };
    return { at, text: found.index === 0 ? text.slice(whole.length).trimStart() : text };
  }

  #offset(name: string, shown: number): number {
    if (Number.isNaN(shown)) return 0;
    return this.#offsets.getOrInsertComputed(`${name} ${Math.floor(shown / QUARTER_HOUR)}`, () => {
      const read = parseZone(name);
      // Of the two hours at the end of summer time, the first has a name like CDT.
      const at = instantsOf(shown, read.ok ? read.value : this.#zone).at(name.endsWith('DT') ? 0 : -1);
      return at === undefined ? this.#zone(shown) : shown - at;
    });
  }
}

const stderr: LogFormat = (log, clock) =>
  piecesOf(log).map(({ text, mayBeForged }) => {
    // A time in the message is not that of the entry.
    const prefix = text.slice(0, 500).search(/\p{Lu}{3}\d? ?: {2}|\n|$/u);
    const entry = clock.read(text.replaceAll('\n\t', '\n'), prefix);
    return mayBeForged ? { ...entry, text: `(a client may have written this) ${entry.text}` } : entry;
  });

type Fields = Readonly<Record<string, unknown>>;

const ADDITIONS = ['detail', 'hint', 'context', 'statement'];

/** Words the fields like a line of the text log. */
function entryOf(fields: Fields, clock: LogClock): ReadEntry {
  const field = (name: string): string => {
    const value = fields[name];
    return typeof value === 'string' || typeof value === 'number' ? String(value) : '';
  };
  const client =
    field('user') && `user=${field('user')},db=${field('dbname')},app=${field('application_name')} `;
  const lines = [
    `[${field('pid')}] ${client}${field('error_severity')}:  ${field('message')}`,
    ...ADDITIONS.filter(field).map((name) => `${name.toUpperCase()}:  ${field(name)}`),
  ];
  return { at: clock.read(field('timestamp')).at, text: lines.join('\n') };
}

const jsonlog: LogFormat = (log, clock) =>
  log.split('\n').flatMap((line) => {
    const fields = line.startsWith('{"timestamp"')
      ? unlessThrown(() => JSON.parse(line) as Fields)
      : undefined;
    return fields === undefined ? [] : [entryOf(fields, clock)];
  });

const COLUMNS = {
  timestamp: 0,
  user: 1,
  dbname: 2,
  pid: 3,
  error_severity: 11,
  message: 13,
  detail: 14,
  hint: 15,
  context: 18,
  statement: 19,
  application_name: 22,
};
const CELL = String.raw`(?:"[^"]*")+|[^,"\n]*`;
/** A look-alike inside a quoted message has its quotes doubled. */
const RECORD = new RegExp(String.raw`^\d{4}-\d\d-\d\d [^,"\n]+(?:,(?:${CELL})){22,30}$`, 'gm');
const CELLS = new RegExp(`(?:^|,)(${CELL})`, 'g');

const csvlog: LogFormat = (log, clock) =>
  Array.from(log.matchAll(RECORD), ([record]) => {
    const cells = Array.from(record.matchAll(CELLS), ([, cell = '']) =>
      cell.startsWith('"') ? cell.slice(1, -1).replaceAll('""', '"') : cell,
    );
    return entryOf(Object.fromEntries(Object.entries(COLUMNS).map(([name, at]) => [name, cells[at]])), clock);
  });

/** By the names of log_destination. The first is the least ambiguous. */
export const logFormats = { jsonlog, csvlog, stderr } as const;

/** An entry without a time gets that of the entry before it, or else `start`. */
export function dated(entries: readonly ReadEntry[], start: number): readonly LogEntry[] {
  let last = start;
  return entries.map(({ at, text }) => ({ at: (last = at ?? last), source: 'postgres', text }));
}
