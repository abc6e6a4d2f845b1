import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { describeError, hasCode, PgcmError } from '../../src/domain/errors.js';

describe('errors', () => {
  it('are retryable by default only if their code is "unavailable" or "timed-out"', () => {
    assert.equal(new PgcmError('unavailable', 'x').retryable, true);
    assert.equal(new PgcmError('timed-out', 'x').retryable, true);
    assert.equal(new PgcmError('refused', 'x').retryable, false);
    assert.equal(new PgcmError('unavailable', 'x', { retryable: false }).retryable, false);
  });

  it('can be recognised by their code', () => {
    const error: unknown = new PgcmError('refused', 'x');
    assert.equal(hasCode(error, 'usage', 'refused'), true);
    assert.equal(hasCode(error, 'usage'), false);
    assert.equal(hasCode(new Error('refused'), 'refused'), false);
  });
});

describe('the text of an error', () => {
  it('contains each of its causes once', () => {
    const error = new PgcmError('unavailable', 'reading /x: ENOENT', {
      cause: new Error('ENOENT', { cause: new Error('the disk') }),
    });
    assert.equal(describeError(error), 'reading /x: ENOENT: the disk');
  });

  it('is one line without control characters', () => {
    assert.equal(describeError(new Error('a\n  b\r\nc\u001b[2Jd\u2028e\n')), 'a b c [2Jd e');
  });

  it('lists every error of an AggregateError', () => {
    const error = new AggregateError([new Error('refused ::1'), new Error('refused 127.0.0.1')]);
    assert.equal(describeError(error), 'refused ::1, refused 127.0.0.1');
  });

  it('is the name of the error if the error has no message', () => {
    assert.equal(describeError(new TypeError()), 'TypeError');
  });

  it('is finite even if the causes form a cycle', () => {
    const a = new Error('a');
    a.cause = new Error('b', { cause: a });
    assert.equal(describeError(a), 'a: b');
  });

  it('can be made from any value that a program can throw', () => {
    const circle: Record<string, unknown> = {};
    circle['self'] = circle;
    assert.deepEqual(['text', 5, { a: 1 }, circle, 5n, Symbol('x'), () => 1].map(describeError), [
      'text',
      '5',
      '{"a":1}',
      'object',
      'bigint',
      'symbol',
      'function',
    ]);
    assert.equal(describeError(undefined), '');
  });
});
