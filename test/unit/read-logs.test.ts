import assert from 'node:assert/strict';
import {
  appendFileSync,
  mkdirSync,
  mkdtempSync,
  rmSync,
  truncateSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { gzipSync } from 'node:zlib';
import { readServerLog, type ServerLog } from '../../src/adapters/postgres/logs/server-log.js';
import { readOwnJournal } from '../../src/adapters/telemetry/own-journal.js';
import { parseSpan } from '../../src/cli/inspect/log-span.js';
import { MOST_LOG_ENTRIES, type LogExcerpt } from '../../src/domain/observation/logs.js';

export const needsRealTime = 'it talks to a socket';

const T0 = Date.parse('2020-01-31T03:00:00Z');
const never = new AbortController().signal;
const stamp = (second: number): string =>
  `${new Date(T0 + second * 1_000).toISOString().slice(0, 23).replace('T', ' ')} UTC`;
const range = (from: number, to: number): number[] => Array.from({ length: to - from }, (_, at) => from + at);
const lines = (from: number, to: number, padding = ''): string =>
  range(from, to)
    .map((second) => `${stamp(second)} [1] LOG:  n${second}${padding}\n`)
    .join('');
const seconds = ({ entries }: LogExcerpt): number[] => entries.map(({ at }) => (at - T0) / 1_000);
const texts = ({ entries }: LogExcerpt): string[] => entries.map(({ text }) => text);

let folder = '';
beforeEach(() => void (folder = mkdtempSync(join(tmpdir(), 'pgcm-logs-'))));
afterEach(() => rmSync(folder, { recursive: true }));

function put(name: string, content: string | Buffer, changed = 1e6): void {
  writeFileSync(join(folder, name), content);
  utimesSync(join(folder, name), T0 / 1_000 + changed, T0 / 1_000 + changed);
}

function read(since = -1e5, until = 1e6, more: Partial<ServerLog> = {}): Promise<LogExcerpt> {
  const log = { dataDirectory: folder, logFile: join(folder, 'pg.log'), zone: '', destination: '', ...more };
  return readServerLog(log, { since: T0 + since * 1_000, until: T0 + until * 1_000 }, never);
}

describe("reading PostgreSQL's log", () => {
  it('finds a span exactly, across rotated and compressed files', async () => {
    put('pg.log.2.gz', gzipSync(lines(0, 30_000)), 30_000);
    put('pg.log.1', lines(30_000, 60_000), 60_000);
    put('pg.log', lines(60_000, 90_000), 90_000);
    put('pgbouncer.log', lines(0, 90_000));
    for (const since of [0, 12_345, 29_900, 45_678, 59_900, 89_800]) {
      const found = await read(since, since + 199);
      assert.deepEqual(
        [seconds(found), found.cutAt, found.problems],
        [range(since, since + 200), undefined, []],
      );
    }
  });

  it('reads only the end of a huge file', async () => {
    put('pg.log', lines(0, 10));
    truncateSync(join(folder, 'pg.log'), 200 * 1_024 ** 3);
    appendFileSync(join(folder, 'pg.log'), `\n${lines(10, 1_000)}`);
    assert.deepEqual(seconds(await read(900)), range(900, 1_000));
  });

  for (const [name, pack] of [
    ['pg.log', (text: string) => Buffer.from(text)],
    ['pg.log.1.gz', gzipSync],
  ] as const)
    for (const padding of ['', 'x'.repeat(900)])
      it(`says where it has cut ${name} with lines of ${padding.length + 40} bytes, and --until then gives the rest`, async () => {
        put(name, pack(lines(0, 9_000, padding)));
        const all = new Set<number>();
        for (let until: number | undefined = 1e6, turns = 0; until !== undefined; turns += 1) {
          const found = await read(0, until);
          assert.ok(turns < 20 && found.entries.length <= MOST_LOG_ENTRIES);
          for (const second of seconds(found)) all.add(second);
          until = found.cutAt === undefined ? undefined : (found.cutAt - T0) / 1_000;
        }
        assert.deepEqual(
          [...all].sort((a, b) => a - b),
          range(0, 9_000),
        );
      });

  it('keeps the lines of an entry together, dates the output of other programs, and shortens a long entry', async () => {
    put(
      'pg.log',
      `${stamp(1)} [1] LOG:  a\n\t${stamp(9)} b\ncp: failed\n${stamp(2)} [1] LOG:  ${'x'.repeat(50_000)}\n`,
    );
    const found = await read();
    assert.deepEqual(
      [seconds(found), texts(found).slice(0, 2)],
      [
        [1, 1, 2],
        [`[1] LOG:  a\n${stamp(9)} b`, 'cp: failed'],
      ],
    );
    assert.match(texts(found)[2] ?? '', /^.{8000} \[42010 more/);
  });

  it('reads any zone, and a time anywhere in the prefix', async () => {
    const prefixes = [
      '2020-01-31 04:00:01 CET',
      '[7] 2020-01-31 08:30:02.000 +0530:',
      '2020-01-30 21:00:03 CST',
      `${T0 / 1_000 + 4}.000`,
      '2020-01-31 00:00:05 -03',
    ];
    put('pg.log', prefixes.map((prefix) => `${prefix} LOG:  x\n`).join(''));
    assert.deepEqual(seconds(await read(0, 9, { zone: 'America/Chicago' })), [1, 2, 3, 4, 5]);
  });

  it("keeps the postmaster's lines beside a collector's file that is cut", async () => {
    put('current_logfiles', 'stderr collected.log\n');
    put('collected.log', lines(0, 3_000, 'x'.repeat(900)), 3_000);
    put('pg.log', `${stamp(2_900)} [1] FATAL:  early\n`, 2_900);
    const found = await read();
    assert.ok(found.cutAt !== undefined && texts(found).includes('[1] FATAL:  early'));
  });

  it('says so if there are no times, no file, or only syslog', async () => {
    assert.equal((await read()).problems.length, 1);
    put('pg.log', `[1] LOG:  interrupted at ${stamp(1)}\n`);
    assert.match((await read()).problems.join(), /log_line_prefix/);
    put('pg.log', lines(0, 1));
    assert.match((await read(0, 9, { destination: 'syslog' })).problems.join(), /log_destination/);
  });

  const csv = (second: number): string =>
    `${stamp(second)},"shop","db",7,"[local]",a.b,1,"SELECT",${stamp(0)},3/4,0,ERROR,22012,"a ""b"",\n${stamp(8)},c",,,,,,"SELECT 1",,,"web","client backend",,0\n`;
  const json = (second: number): string =>
    `${JSON.stringify({ timestamp: stamp(second), user: 'shop', dbname: 'db', pid: 7, error_severity: 'ERROR', message: `a "b",\n${stamp(8)},c`, statement: 'SELECT 1', application_name: 'web' })}\n`;
  for (const [format, ending, record] of [
    ['csvlog', 'csv', csv],
    ['jsonlog', 'json', json],
  ] as const)
    it(`reads the collector's ${format}, also its earlier files, beside the postmaster's output`, async () => {
      mkdirSync(join(folder, 'log'));
      put('current_logfiles', `stderr log/pg-Tue.log\n${format} log/pg-Tue.${ending}\n`);
      put('pg.log', lines(1_999, 2_000));
      put('log/pg-Tue.log', lines(0, 4_000));
      put(`log/pg-Mon.${ending}`, range(0, 1_999).map(record).join(''), 2_000);
      put(`log/pg-Tue.${ending}`, range(2_000, 4_000).map(record).join(''), 4_000);
      const found = await read(1_500, 2_499);
      assert.deepEqual([seconds(found), found.cutAt], [range(1_500, 2_500), undefined]);
      assert.equal(
        texts(found)[0],
        `[7] user=shop,db=db,app=web ERROR:  a "b",\n${stamp(8)},c\nSTATEMENT:  SELECT 1`,
      );
    });
});

describe("reading pgcm's journal", () => {
  async function journal(answer: readonly unknown[]): Promise<LogExcerpt> {
    const path = join(folder, 'socket');
    const text = answer.map((one) => `${typeof one === 'string' ? one : JSON.stringify(one)}\n`).join('');
    await using server = createServer((socket) =>
      socket.on('error', () => undefined).once('data', () => socket.end(text)),
    );
    server.listen(path);
    return await readOwnJournal({ since: T0, until: T0 + 1e8 }, never, path);
  }
  const row = (second: number, MESSAGE: unknown, more = {}): object => ({
    __REALTIME_TIMESTAMP: `${T0 + second * 1_000}000`,
    _SYSTEMD_UNIT: 'pgcm-proxy.service',
    MESSAGE,
    ...more,
  });

  it("words pgcm's events, and keeps other lines", async () => {
    const event = JSON.stringify({
      level: 'warn',
      ts: new Date(T0 + 1_000).toISOString(),
      event: 'a.b',
      pid: 3,
      msg: 'it failed',
    });
    const found = await journal([
      row(3, 'Killed', { UNIT: 'pgcm-supervise.service' }),
      row(2, [104, 27]),
      row(1, event),
      'end',
    ]);
    assert.deepEqual(
      [found.entries.map(({ source, text }) => `${source} ${text}`), found.problems],
      [['proxy WARN a.b: it failed pid=3', 'proxy h\x1b', 'supervise Killed'], []],
    );
  });

  it('keeps the newest of too many', async () => {
    const found = await journal([
      ...range(0, 5_000)
        .reverse()
        .map((second) => row(second, 'x')),
      'end',
    ]);
    assert.deepEqual([seconds(found), found.cutAt], [range(1_000, 5_000), T0 + 999_000]);
  });

  it('takes neither a broken answer nor a missing socket for an empty log', async () => {
    assert.equal((await journal([row(1, 'x')])).problems.length, 1);
    assert.equal(
      (await readOwnJournal({ since: 0, until: 1 }, never, join(folder, 'none'))).problems.length,
      1,
    );
  });
});

it('--since and --until take a span or a time in the past', () => {
  const span = (since: string, until = ''): unknown => parseSpan({ since, until }, new Date(T0));
  assert.deepEqual(span('2h', '10 minutes ago'), { since: T0 - 7_200_000, until: T0 - 600_000 });
  assert.deepEqual(span('23:00 UTC', '2020-01-31T02:00:00.001Z'), {
    since: T0 - 4 * 3_600_000,
    until: T0 - 3_599_999,
  });
  for (const [since, until] of [
    ['soon', ''],
    ['+1h', ''],
    ['1m', '2m'],
    ['1m', '25:00'],
  ] as const)
    assert.throws(() => span(since, until), { code: 'usage' });
});
