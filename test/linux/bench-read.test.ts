import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { chart } from '../../bench/demo/chart.js';
import { machineClock, onMachineClock } from '../../bench/common/clock.js';
import { patroniRequests } from '../../bench/cluster/daemon-logs.js';
import { readLogLine } from '../../bench/cluster/failover-command.js';
import { parseStat, usageOf, type ProcessStat } from '../../bench/idle/process-tree.js';
import { clientsOf } from '../../bench/switchover/switch.js';
import { toLogfmt } from '../../src/adapters/telemetry/log.js';

const record = {
  ts: '2026-01-02T03:04:05.678Z',
  event: 'clients.pacemaker.migrate',
  target: 'pg02',
  msg: 'waiting for "etcd": step=none',
};

test('log lines are read as JSON and as logfmt, and quoted text is not mistaken for a field', () => {
  for (const text of [JSON.stringify(record), toLogfmt(record)]) {
    const { fields, ...line } =
      readLogLine(text) ?? assert.fail(`this line was not recognised as a log line of pgcm: ${text}`);
    assert.deepEqual(line, {
      text,
      ts: Date.UTC(2026, 0, 2, 3, 4, 5, 678),
      event: 'clients.pacemaker.migrate',
    });
    assert.equal(fields['target'], 'pg02');
    assert.equal(fields['step'], undefined);
  }
});

test('lines that are not in the log format of pgcm are ignored', () => {
  for (const text of [
    '',
    'Killed',
    '{broken',
    '{"ts":"soon","event":"x"}',
    '{"ts":"2026-01-01T00:00:00Z"}',
  ]) {
    assert.equal(readLogLine(text), undefined, `this line must not count as a log line of pgcm: ${text}`);
  }
});

test('the time of a switchover request is read from the Patroni log', () => {
  const log = [
    '2026-01-02 03:04:05,678 INFO: no action. I am (pg01), the leader with the lock',
    '2026-01-02 03:04:05,789 INFO: received switchover request with leader=pg01 candidate=pg02 scheduled_at=None',
    '2026-01-02 03:04:06.000 UTC [77] LOG:  received fast shutdown request',
  ].join('\n');
  assert.deepEqual(patroniRequests(log), [Date.UTC(2026, 0, 2, 3, 4, 5, 789)]);
});

test('onMachineClock() stays accurate even if the process stalls between two clock readings', (t) => {
  const now = Date.now.bind(Date);
  const date = now();
  const expected = onMachineClock(date);
  const interrupted = (): number => {
    const read = now();
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20);
    return read;
  };
  t.mock.method(Date, 'now', interrupted, { times: 1 });
  const error = onMachineClock(date) - expected;
  assert.ok(Math.abs(error) < 2, `the converted time is wrong by ${error} ms`);
});

test('onMachineClock() converts wall-clock time to the monotonic clock', () => {
  const before = machineClock();
  const at = onMachineClock(Date.now());
  // Allow for rounding: Date.now() returns whole milliseconds.
  assert.ok(
    at > before - 2 && at <= machineClock(),
    `the converted time is ${at}, but must be between ${before} and the current time`,
  );
});

test('/proc/PID/stat is read correctly, whatever the name of the command is', () => {
  const fields = Array.from({ length: 49 }, (_, index) => index + 4);
  assert.deepEqual(parseStat(`77 (a) S (b) S ${fields.join(' ')}\n`), {
    pid: 77,
    parent: 4,
    session: 6,
    own: 14 + 15,
    reaped: 16 + 17,
    resident: 24,
  });
  assert.equal(parseStat('77 (cut off'), undefined);
  const own = parseStat(readFileSync('/proc/self/stat', 'utf8'));
  assert.equal(own?.pid, process.pid);
  assert.equal(own.parent, process.ppid);
});

test('the resource usage of a daemon includes its running and exited children, but not PostgreSQL', () => {
  const stat = (pid: number, parent: number, own: number, reaped = 0, session = 10): ProcessStat => ({
    pid,
    parent,
    session,
    own,
    reaped,
    resident: 1_000,
  });
  const stats = [
    stat(1, 0, 5_000),
    stat(10, 1, 100, 40),
    stat(11, 10, 10),
    stat(12, 11, 5),
    stat(20, 1, 900),
    // The next two processes are PostgreSQL. They run in their own Unix session (30), so they are not counted.
    stat(30, 10, 700, 0, 30),
    stat(31, 30, 700, 0, 30),
  ];
  assert.deepEqual(usageOf(10, stats), { cpuSeconds: 1.55, rssMb: (3_000 * 4_096) / 1e6 });
  assert.equal(usageOf(99, stats), undefined);
});

test('client numbers start at 0, and continue from one host to the next', () => {
  const target = (name: string, clients: number) => ({ name, host: name, port: 1, clients });
  const targets = [target('pg01', 2), target('pg02', 1), target('app01', 2)];
  assert.deepEqual(
    clientsOf(targets, ({ name }) => name.startsWith('pg')),
    [0, 1, 2],
  );
  assert.deepEqual(
    clientsOf(targets, ({ name }) => name === 'app01'),
    [3, 4],
  );
});

test('the chart has one line per 100 ms, with the events in that interval', () => {
  const lines = chart([{ title: 'nodes', times: [1_000, 1_010, 1_250] }], { from: 1_000, to: 1_300 }, [
    { at: 1_000, text: 'starts' },
    { at: 1_150, text: 'pause' },
  ]);
  assert.equal(lines.length, 4);
  assert.match(lines[1] ?? '', /^\s+0\.0 {5}2 █+ +starts$/);
  assert.match(lines[2] ?? '', /^\s+0\.1 {5}0 +pause$/);
  assert.match(lines[3] ?? '', /^\s+0\.2 {5}1 █+$/);
});
