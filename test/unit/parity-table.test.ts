import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { it } from 'node:test';
import { packageFile } from '../../src/util/files/package-root.js';
import { differencesTable } from '../contract/parity-differences.js';

it('the manual has the differences of transaction pooling that the parity test finds', () => {
  const page = readFileSync(packageFile('docs', 'connect.md'), 'utf8');
  assert.equal(/^\| a client uses \|[^]*?(?=\n\n)/m.exec(page)?.[0], differencesTable());
});
