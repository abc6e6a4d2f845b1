import { connect } from 'node:net';
import { createInterface } from 'node:readline';
import { describeError } from '../../domain/errors.js';
import {
  excerptOf,
  MOST_LOG_BYTES,
  MOST_LOG_ENTRIES,
  type LogEntry,
  type LogExcerpt,
  type LogSpan,
} from '../../domain/observation/logs.js';
import { unlessThrown } from '../../util/outcomes.js';
import { toLogfmt } from './log.js';

/** See pgcm-journal.socket. With the right to read the journal, `pgcm supervise` would pass it on to PostgreSQL. */
const SOCKET = '/run/pgcm-journal.sock';

type Fields = Readonly<Record<string, unknown>>;

/** What the daemons of this host have logged, and what systemd has logged about them. A failure is part of the result. */
export async function readOwnJournal(span: LogSpan, signal: AbortSignal, path = SOCKET): Promise<LogExcerpt> {
  const entries: LogEntry[] = [];
  const socket = connect({ path, signal });
  try {
    socket.write(`${Math.floor(span.since / 1_000)} ${Math.ceil((span.until + 1) / 1_000)}\n`);
    let size = 0;
    // The newest comes first.
    for await (const line of createInterface({ input: socket })) {
      if (line === 'end') return excerptOf(entries.reverse(), undefined);
      const entry = entryIn(fieldsIn(line) ?? {});
      if (!(entry.at >= span.since && entry.at <= span.until)) continue;
      if (size > MOST_LOG_BYTES || entries.length === MOST_LOG_ENTRIES)
        return excerptOf(entries.reverse(), entry.at);
      size += entry.text.length;
      entries.push(entry);
    }
    throw new Error('journalctl has failed');
  } catch (error) {
    const problem = `the log of pgcm: ${describeError(error)}. Run there: systemctl status pgcm-journal.socket`;
    return excerptOf(entries.reverse(), undefined, [problem]);
  } finally {
    socket.destroy();
  }
}

function fieldsIn(json: string): Fields | undefined {
  return json.startsWith('{') ? unlessThrown(() => JSON.parse(json) as Fields) : undefined;
}

function entryIn({ __REALTIME_TIMESTAMP: micros, UNIT, _SYSTEMD_UNIT, MESSAGE }: Fields): LogEntry {
  // journalctl prints a message with control characters as a list of bytes.
  const message = Array.isArray(MESSAGE) ? Buffer.from(MESSAGE).toString() : String(MESSAGE);
  const source = String(UNIT ?? _SYSTEMD_UNIT).replace(/^pgcm-|\.service$/g, '');
  const { ts, level, event, msg, ...fields } = fieldsIn(message) ?? {};
  const at = Math.floor(Number(micros) / 1_000);
  if (typeof event !== 'string') return { at, source, text: message };
  const words = [level === 'info' ? '' : String(level).toUpperCase(), `${event}:`, msg, toLogfmt(fields)];
  // The journal may have received the line a little later.
  return {
    at: Date.parse(String(ts)) || at,
    source,
    text: words.filter((one) => typeof one === 'string' && one !== '').join(' '),
  };
}
