import { quote } from '../../domain/address.js';
import { PgcmError } from '../../domain/errors.js';
import { silentLog } from '../../domain/log.js';
import { mergeExcerpts, type LogEntry, type LogSpan } from '../../domain/observation/logs.js';
import type { Milliseconds } from '../../domain/time.js';
import { formatOffset, localZone } from '../../util/text/zones.js';
import { connected } from '../connected.js';
import type { Command } from '../context.js';
import { LONGEST_ENTRY, plainUpTo } from '../text/format.js';
import { logsDocument } from './json.js';
import { parseSpan } from './log-span.js';
import { askMember, describeGap, listMembers, requireNative, type Gap } from './members.js';

/** Compressed files must be read from their start. */
const LIMIT: Milliseconds = 60_000;

interface MemberEntry extends LogEntry {
  readonly member: string;
}

export const run: Command<'logs'> = async ({ config, words = [], signal, stdout, stderr }) => {
  requireNative('logs', config);
  const span = parseSpan(config, new Date());
  const listed = await connected({ config, log: silentLog }, (etcd) => listMembers(config, etcd, signal));
  const names = listed.members.map(({ name }) => name);
  const unknown = words.find((word) => !names.includes(word));
  if (unknown !== undefined || names.length === 0)
    throw new PgcmError(
      'usage',
      `the cluster has no member ${quote(unknown ?? '')}. pgcm can ask: ${names.join(', ') || 'none'}`,
    );
  const answers = await Promise.all(
    listed.members
      .filter(({ name }) => words.length === 0 || words.includes(name))
      .map(async (one) => ({
        member: one.name,
        ...(await askMember(config, one, signal, (api) => api.readLogs(span, LIMIT, signal))),
      })),
  );
  const { entries } = mergeExcerpts<MemberEntry>(
    answers.flatMap(({ member, answer }) =>
      answer ? [{ ...answer, entries: answer.entries.map((entry) => ({ ...entry, member })) }] : [],
    ),
  );
  const gaps = answers.flatMap(({ member: host, answer, gap }): readonly Gap[] =>
    gap
      ? [gap]
      : [
          ...answer.problems.map((text) => ({ host, code: 'failed', text }) as const),
          ...cutOf(host, answer.cutAt, span),
        ],
  );
  const missing = [...listed.gaps, ...gaps];
  if (config.json) {
    const rows = entries.map((entry) => ({ ...entry, at: new Date(entry.at).toISOString() }));
    stdout.write(`${logsDocument.serialise({ complete: missing.length === 0, missing, entries: rows })}\n`);
  } else stdout.write(logText(entries));
  for (const gap of missing) stderr.write(`${plainUpTo(LONGEST_ENTRY, describeGap(gap))}\n`);
  return missing.length === 0 ? 0 : 1;
};

function cutOf(host: string, cutAt: number | undefined, { since }: LogSpan): readonly Gap[] {
  if (cutAt === undefined) return [];
  const [from, to] = [since, cutAt].map((at) => new Date(at).toISOString());
  const text = `there is too much, so entries up to ${shownTime(cutAt)} are left out. For them, run: pgcm logs ${host} --since ${from} --until ${to}`;
  return [{ host, code: 'cut', text }];
}

/** In the zone of this host. */
function shownTime(at: number): string {
  const offset = localZone(at);
  return new Date(at + offset)
    .toISOString()
    .replace('T', ' ')
    .replace('Z', offset === 0 ? ' UTC' : formatOffset(offset));
}

/** Further lines of an entry are indented, so that none can pass for an entry. */
function logText(entries: readonly MemberEntry[]): string {
  const width = entries.reduce((most, { member }) => Math.max(most, member.length), 0);
  return entries
    .map(({ at, member, source, text }) => {
      const lines = text.replace(/\r?\n|[\u2028\u2029]/g, '\n    ');
      return `${shownTime(at)} ${member.padEnd(width)} ${source.padEnd('supervise'.length)} ${lines}\n`;
    })
    .join('');
}
