import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { describe, it } from 'node:test';
import { packageFile } from '../../src/util/files/package-root.js';
import { publicSurface } from '../surface/surface.js';

/** What a later release has changed on purpose. The list of that later release has the new form. */
const accepted: Readonly<Record<string, readonly string[]>> = {
  '218ece8e.txt': [
    'option-default hold-timeout "30s"',
    'record-field pgcm_status_--json members[].online boolean',
  ],
};

const folder = packageFile('test', 'surface', 'releases');
const releases = readdirSync(folder);
const linesOf = (release: string): readonly string[] =>
  readFileSync(`${folder}/${release}`, 'utf8').trimEnd().split('\n');

describe('the public surface', () => {
  const now = new Set(publicSurface());

  it('is frozen for every release so far', () => {
    for (const release of [
      '218ece8e.txt',
      'ac0a86a8.txt',
      '86659d97.txt',
      '760b59e1.txt',
      'b157aa02.txt',
      '07611097.txt',
      '6dff7cde.txt',
    ])
      assert.ok(releases.includes(release), release);
  });

  for (const release of releases) {
    it(`still has everything in ${release}`, () => {
      const lost = linesOf(release).filter((line) => !now.has(line));
      assert.deepEqual(
        lost,
        accepted[release] ?? [],
        `programs written for this release would break. See CONTRIBUTING.md. Lost:\n${lost.join('\n')}`,
      );
    });
  }
});
