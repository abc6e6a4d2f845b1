import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { events } from '../../src/domain/events.js';
import { managerLog } from '../../src/domain/log.js';
import { createLog } from '../../src/adapters/telemetry/log.js';
import { toLogfmt } from '../../src/adapters/telemetry/log.js';

function capture(format: 'json' | 'logfmt'): { lines: string[]; log: ReturnType<typeof createLog> } {
  const lines: string[] = [];
  return { lines, log: createLog({ format, write: (line) => lines.push(line) }) };
}

describe('the log', () => {
  it('writes one JSON object per line, with ts, event and msg', () => {
    const { lines, log } = capture('json');
    log.warn(events.etcdUpdate, { addr: '10.0.0.1', list: ['a', 'b'], none: undefined }, 'a\nmessage');
    assert.equal(lines.length, 1);
    assert.match(lines[0] ?? '', /^\{.*\}\n$/);
    const { ts, ...rest } = JSON.parse(lines[0] ?? '') as Record<string, unknown>;
    assert.deepEqual(rest, {
      level: 'warn',
      event: 'etcd.update',
      addr: '10.0.0.1',
      list: ['a', 'b'],
      msg: 'a\nmessage',
    });
    assert.match(String(ts), /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$/);
  });

  it('writes one line of logfmt for each event', () => {
    const { lines, log } = capture('logfmt');
    log.info(events.nodeChange, { from: 'pg01', why: 'a "reason"', empty: '' }, 'the text');
    assert.match(
      lines[0] ?? '',
      /^ts=\S+ event=node\.change from=pg01 why="a \\"reason\\"" empty="" msg="the text"\n$/,
    );
    log.error(events.nodeChange);
    assert.match(lines[1] ?? '', /^ts=\S+ level=error event=node\.change\n$/);
  });

  it('includes the fields from `with()` in every line, without duplicate keys', () => {
    const { lines, log } = capture('json');
    log.with({ id: 'x', part: 'a' }).with({ part: 'b' }).info(events.nodeChange, { id: 'y' });
    assert.equal(lines.join('').match(/"id"/g)?.length, 1);
    const { id, part } = JSON.parse(lines[0] ?? '') as Record<string, unknown>;
    assert.deepEqual([id, part], ['y', 'b']);
  });

  it('names cluster manager events after the manager in use, and leaves other event names unchanged', () => {
    const { lines, log } = capture('json');
    let manager: string | undefined;
    const named = managerLog(log, () => manager).with({ id: 'x' });
    const all = [events.clientsMigrate, events.clusterManagerError, events.clientsResume];
    for (manager of [undefined, 'other']) for (const event of all) named.info(event);
    assert.deepEqual(
      lines.map((line) => (JSON.parse(line) as Record<string, unknown>)['event']),
      [
        ...['clients.pacemaker.migrate', 'pacemaker.error', 'clients.pgbouncer.resume'],
        ...['clients.other.migrate', 'other.error', 'clients.pgbouncer.resume'],
      ],
    );
  });

  it('never rounds a 64-bit number, such as an etcd revision', () => {
    const { lines, log } = capture('json');
    log.info(events.etcdUpdate, { small: 7n, large: 2n ** 63n - 1n });
    const { small, large } = JSON.parse(lines[0] ?? '') as Record<string, unknown>;
    assert.deepEqual([small, large], [7, '9223372036854775807']);
  });
});

describe('logfmt', () => {
  it('quotes values that contain separators or terminal control characters', () => {
    assert.equal(
      toLogfmt({
        event: 'e',
        a: 'x=y',
        b: 'x y',
        c: '\u001b[2J',
        d: 'x\u009by',
        e: 5,
        f: ['g', 'h'],
        g: '\\',
      }),
      'event=e a="x=y" b="x y" c="\\u001b[2J" d="x\\u009by" e=5 f="[\\"g\\",\\"h\\"]" g="\\\\"',
    );
  });

  it('returns a plain string unchanged', () => assert.equal(toLogfmt('text'), 'text'));
});
