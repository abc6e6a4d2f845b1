import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { it } from 'node:test';
import { lastRelease } from '../../playground/last-release.js';
import { packageFile } from '../../src/util/files/package-root.js';
import { publicSurface } from '../surface/surface.js';

const folder = packageFile('test', 'surface', 'releases');
const list = `${lastRelease.slice(0, 8)}.txt`;

it('the public surface is frozen for the last release, and for no other', () => {
  assert.deepEqual(readdirSync(folder), [list]);
});

it('the public surface still has everything of the last release', () => {
  const now = new Set(publicSurface());
  const lines = readFileSync(`${folder}/${list}`, 'utf8').trimEnd().split('\n');
  assert.deepEqual(
    lines.filter((line) => !now.has(line)),
    [],
    'programs written for that release would break. See CONTRIBUTING.md',
  );
});
