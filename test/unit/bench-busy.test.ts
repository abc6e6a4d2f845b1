import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  promotedAt,
  repairedMembers,
  resumedAt,
  summariseBusy,
  throughputOf,
  timeUnprotected,
  type BusyFigures,
} from '../../bench/switchover/busy-figures.js';
import { readEntitled, type Entitled } from '../../bench/cluster/entitlement-watch.js';
import { errorsOf, readTransactions, type Transaction } from '../../bench/load/full-speed.js';

const version = (at: number, primary: string, ...standbys: string[]): Entitled => ({ at, primary, standbys });
const endingAt = (...times: number[]): Transaction[] => times.map((done) => ({ sent: done - 1, done }));
const every = (step: number, from: number, to: number): Transaction[] =>
  endingAt(...Array.from({ length: (to - from) / step }, (_, index) => from + index * step));

describe('the time without a promotable standby', () => {
  const window = { from: 1_000, to: 9_000 };
  const before = version(900, 'pg01', 'pg02');

  it('begins when the target accepts a write or is named in the record, whichever is first', () => {
    const versions = [before, version(1_020, 'pg02')];
    assert.deepEqual(
      [1_000, 1_050, undefined].map((writable) => promotedAt(versions, 'pg02', writable)),
      [1_000, 1_020, 1_020],
    );
    assert.throws(() => promotedAt([before], 'pg02', 1_000), /never named pg02/);
  });

  it('ends when the record lists a standby of the new primary', () => {
    const versions = [
      before,
      version(1_020, 'pg02'),
      version(1_300, 'pg02', 'pg03'),
      version(2_000, 'pg02', 'pg03', 'pg01'),
    ];
    assert.equal(timeUnprotected(versions, 'pg02', window), 300);
  });

  it('continues if that standby leaves the record again', () => {
    const versions = [version(1_000, 'pg02', 'pg03'), version(2_000, 'pg02'), version(6_000, 'pg02', 'pg01')];
    assert.equal(timeUnprotected(versions, 'pg02', window), 4_000);
  });

  it('is the whole window if no standby is listed', () => {
    assert.equal(timeUnprotected([before, version(1_020, 'pg02')], 'pg02', window), 8_000);
  });

  it('comes from the records that etcdctl prints, whatever other fields they have', () => {
    const lines = [
      'PUT',
      '/pgcm/entitlement',
      '{"primary":"pg02","entitled":{"pg02":"0/1","pg03":"0/2"},"more":1}',
      '',
    ];
    assert.deepEqual(
      lines.flatMap((line) => readEntitled(line, 7)),
      [version(7, 'pg02', 'pg03')],
    );
  });
});

describe('the throughput after a busy switchover', () => {
  it('counts from the end of the pause, even if another gap is longer', () => {
    const transactions = endingAt(0, 2_000, 2_990, 3_000, 3_200, 3_210, 3_260, 6_000);
    assert.equal(resumedAt(transactions, 3_150), 3_200);
  });

  it('finds the pause if the benchmark sees the promotion after the clients', () => {
    assert.equal(resumedAt(endingAt(3_000, 3_200, 3_210, 3_260), 3_230), 3_200);
  });

  it('is a percentage of the throughput before, for each second', () => {
    const transactions = [...every(10, 0, 3_000), ...every(20, 3_200, 4_200), ...every(8, 4_200, 6_200)];
    assert.deepEqual(throughputOf(transactions, { from: 1_000, to: 3_000 }, 3_200, 2), {
      before: 100,
      percent: [50, 125],
    });
  });

  it('is 0 if pgbench never continues', () => {
    const transactions = every(10, 0, 3_000);
    const resumed = resumedAt(transactions, 3_050);
    assert.deepEqual(throughputOf(transactions, { from: 0, to: 3_000 }, resumed, 2).percent, [0, 0]);
  });

  it('cannot be calculated without transactions before the switchover', () => {
    assert.throws(() => throughputOf([], { from: 0, to: 1_000 }, 2_000, 1), /no transaction/);
  });

  it('comes from the log of pgbench', () => {
    const log = '0 1 2500 0 10 500000\n1 1 failed 0 10 600000\n1 2 1000 0 11 250\n';
    assert.deepEqual(readTransactions(log, -10_000), [
      { sent: 497.5, done: 500 },
      { sent: 999.25, done: 1_000.25 },
    ]);
  });
});

describe('the report of busy switchovers', () => {
  it('counts one repair for each member that was rewound or copied', () => {
    const lines = [
      { host: 'pg01', event: 'native.repaired' },
      { host: 'pg01', event: 'native.copy' },
      { host: 'pg02', event: 'native.promoted' },
      { host: 'pg03', event: 'native.copy' },
    ];
    assert.deepEqual(repairedMembers(lines), ['pg01', 'pg03']);
  });

  it('counts one error for each client that pgbench gave up, or one if pgbench failed otherwise', () => {
    const stderr = 'pgbench: error: client 3 aborted in command 4\npgbench: error: Run was aborted\n';
    assert.equal(errorsOf({ status: 2, stdout: '', stderr }).length, 1);
    assert.equal(errorsOf({ status: 137, stdout: '', stderr: '' }).length, 1);
    assert.deepEqual(errorsOf({ status: 0, stdout: 'number of failed transactions: 0', stderr: '' }), []);
  });

  it('adds up the counts, and has a median and a range for each second', () => {
    const run = (repaired: string[], unprotected: number, percent: number[]): BusyFigures => ({
      ...{ repaired, unprotected, throughput: { before: 1_000, percent } },
      pgbench: { errors: 1, maxWait: 200 },
    });
    assert.deepEqual(summariseBusy([run([], 100, [40, 90]), run(['pg01', 'pg03'], 900, [80, 110])]), {
      repairs: 2,
      unprotected_ms: { min: 100, median: 500, max: 900 },
      tps_before: { min: 1_000, median: 1_000, max: 1_000 },
      throughput_percent: [
        { min: 40, median: 60, max: 80 },
        { min: 90, median: 100, max: 110 },
      ],
      pgbench: { errors: 2, max_wait_ms: { min: 200, median: 200, max: 200 } },
    });
  });
});
