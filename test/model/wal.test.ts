import assert from 'node:assert/strict';
import { test } from 'node:test';
import { canStream, commitsIn, lettersOf, rewound, timelineOf } from './wal.js';

// These tests represent the WAL of a server as a string: each letter is a commit, and each digit starts the timeline
// with that number.

test('the timeline and the commits can be read from a WAL string', () => {
  assert.equal(timelineOf(''), 1);
  assert.equal(timelineOf('ab'), 1);
  assert.equal(timelineOf('ab2c4d'), 4);
  assert.equal(lettersOf(commitsIn('ab2c4d')), 'abcd');
  assert.equal(lettersOf(commitsIn('ab2c4d', 3)), 'ab');
});

test('a standby can stream if its timeline and position are in the history of its source server', () => {
  assert.ok(canStream('', 'ab2c'));
  assert.ok(canStream('ab', 'ab2c'));
  assert.ok(canStream('ab2', 'ab2c'));
  assert.ok(!canStream('abx', 'ab2c'), 'the standby has WAL beyond the point where the source was promoted');
  assert.ok(!canStream('ab3', 'ab2c'), 'the source does not know the timeline of the standby');
  assert.ok(!canStream('ab2cd', 'ab2c'), 'the standby is ahead of the source');
});

test('as in PostgreSQL, a diverged standby can still stream if both servers use the same timeline number', () => {
  assert.ok(canStream('a2b', 'a2cd'));
});

test('pg_rewind replaces everything after the point where the timelines diverge', () => {
  assert.equal(rewound('abx', 'ab2c'), 'ab2c');
  assert.equal(rewound('ab3x', 'ab2c'), 'ab2c');
});

test('pg_rewind does nothing if the server to rewind is behind but has not diverged', () => {
  assert.equal(rewound('a', 'ab2c'), 'a');
  assert.equal(rewound('ab', 'ab2c'), 'ab');
});

test('as in PostgreSQL, pg_rewind misses a divergence if both servers use the same timeline number', () => {
  assert.equal(rewound('a2b', 'a2c'), 'a2b');
});
