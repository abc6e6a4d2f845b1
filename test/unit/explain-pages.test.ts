import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { cpSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { describe, it } from 'node:test';
import { manualFiles } from '../../scripts/manual/files.js';
import { packageFile } from '../../src/util/files/package-root.js';
import { paging, placesIn } from '../support/explained.js';
import { headingsIn } from '../support/manual.js';

/** What the program in this folder says about each of these kinds. */
const explained = (root: string): readonly string[] =>
  execFileSync(process.execPath, [join(root, 'dist/pgcm/main.js'), 'explain', ...paging], {
    encoding: 'utf8',
  }).split('\n\n');

describe('pgcm explain, for each finding that can page somebody', () => {
  it('leads to a page, and to a heading in it', () => {
    const all = explained(packageFile());
    assert.equal(all.length, paging.length);
    assert.deepEqual(
      paging.filter((_, at) => placesIn(all[at] ?? '').length === 0),
      [],
    );
    for (const { file, heading } of all.flatMap(placesIn))
      assert.ok(headingsIn(readFileSync(file, 'utf8')).includes(heading), `${file}: ${heading}`);
  });

  // test/acceptance/package.test.ts finds the manual's files in that folder.
  it("leads to the Debian package's manual if none is beside the program", (t) => {
    const root = mkdtempSync(join(tmpdir(), 'pgcm-explain-'));
    t.after(() => rmSync(root, { recursive: true }));
    for (const name of ['dist/pgcm', 'package.json'])
      cpSync(packageFile(name), join(root, name), { recursive: true });
    const packaged = manualFiles(packageFile());
    const places = explained(root).flatMap(placesIn);
    assert.ok(places.length >= paging.length);
    for (const { file } of places) assert.ok(packaged.includes(relative('/usr/share/doc/pgcm', file)), file);
  });
});
