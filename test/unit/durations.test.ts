import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { parseDuration } from '../../src/util/text/durations.js';
import { formatDuration } from '../../src/domain/spans.js';

describe('durations', () => {
  for (const [text, ms] of [
    ['0', 0],
    ['+0', 0],
    ['1min', 60_000],
    ['30 s', 30_000],
    [' 5S\n', 5_000],
    ['1d12h', 129_600_000],
    ['2w', 1_209_600_000],
    ['14 days', 1_209_600_000],
    ['1 hour, 30 minutes', 5_400_000],
    ['1 day 02:03:04.5', 93_784_500],
    ['00:30:00', 1_800_000],
    ['0s', 0],
    ['5s', 5_000],
    ['+5s', 5_000],
    ['1m0s', 60_000],
    ['1m30s', 90_000],
    ['500ms', 500],
    ['1.5h', 5_400_000],
    ['.5s', 500],
    ['5.s', 5_000],
    ['1h2m3.5s', 3_723_500],
    ['100us', 0.1],
    ['100µs', 0.1],
    ['100μs', 0.1],
    ['1ns', 0.000001],
    ['0.1s0.2s', 300],
    ['25h', 90_000_000],
  ] as const) {
    it(`${text} is read as ${ms} ms`, () => assert.deepEqual(parseDuration(text), { ok: true, value: ms }));
  }

  for (const text of [
    '',
    '5',
    '-5s',
    '+',
    's',
    '.s',
    '5 parsecs',
    '00:30:00 5s',
    '5s3',
    '1e3s',
    '0x5s',
    '१s',
  ]) {
    it(`${JSON.stringify(text)} is refused`, () => assert.equal(parseDuration(text).ok, false));
  }

  it('names the cause if a span may mean several things', () => {
    for (const [text, why] of [
      ['5M', /minutes or months/],
      ['1 mon', /differ in length/],
      ['1 year', /differ in length/],
      ['1:30', /hours or minutes/],
      ['1,500ms', /decimals or thousands/],
    ] as const)
      assert.match(JSON.stringify(parseDuration(text)), why);
  });

  it('a number that is too large is refused', () => {
    assert.equal(parseDuration(`${'9'.repeat(400)}s`).ok, false);
  });

  for (const [ms, text] of [
    [0, '0s'],
    [25_000, '25s'],
    [60_000, '1m0s'],
    [3_600_000, '1h0m0s'],
    [3_723_500, '1h2m3.5s'],
    [500, '500ms'],
    [0.25, '250µs'],
    [0.0001, '100ns'],
    [59_999.9999999, '1m0s'],
    [999.9999999, '1s'],
    [0.1 + 0.2, '300µs'],
    [-1_500, '-1.5s'],
  ] as const) {
    it(`${ms} ms is written as ${text}`, () => assert.equal(formatDuration(ms), text));
  }

  it('a duration survives a round trip through formatDuration and parseDuration', () => {
    for (const ms of [1, 1.5, 999, 1_000, 61_001, 86_399_999, 0.123456, 0.000001]) {
      assert.deepEqual(parseDuration(formatDuration(ms)), { ok: true, value: ms });
    }
  });
});
