import assert from 'node:assert/strict';
import { randomInt } from 'node:crypto';
import { it } from 'node:test';
import { simulate } from './program.js';

const seed = process.env['PGCM_TEST_SEED'] ?? String(randomInt(1e9));

it(`the simulation finds nothing in four minutes of new seeds (PGCM_TEST_SEED=${seed})`, (test) => {
  const { status, output } = simulate(`--seed=${seed}`, '--minutes=4');
  assert.equal(status, 0, output);
  for (const line of output.trimEnd().split('\n')) test.diagnostic(line);
});
