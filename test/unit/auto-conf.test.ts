import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import { Pauses } from '../../src/adapters/postgres/archive/archive-pauses.js';
import { readSettings, writeSettings } from '../../src/adapters/postgres/settings/settings.js';
import { forAll } from '../support/property.js';

const data = mkdtempSync(join(tmpdir(), 'pgcm-auto-conf-'));
const file = join(data, 'postgresql.auto.conf');
after(() => rmSync(data, { recursive: true }));

describe('postgresql.auto.conf as people save it', () => {
  it('keeps every byte of the lines that pgcm does not set', async () => {
    const others = [
      '',
      '  ',
      '# K\xf6ln',
      "a = 'M\xfcnchen' # \xc3\xbc",
      "constructor 'x'",
      'fsync_x=1',
      '#fsync = off',
    ];
    await forAll(60, async (draw) => {
      const newline = draw.one('\n', '\r\n');
      const kept = ['# first', ...draw.many(6, () => draw.one(...others))].map((line) => line + newline);
      const old = draw.one('fsync = off', '\tFSYNC off # fast', "fsync'off'") + newline;
      writeFileSync(file, kept.toSpliced(draw.int(0, kept.length), 0, old).join(''), 'latin1');
      assert.equal((await readSettings(data))['fsync'], 'off');
      await writeSettings(data, { fsync: 'on' });
      assert.equal(readFileSync(file, 'latin1'), `${kept.join('')}fsync = 'on'${newline}`);
    });
  });

  it('reads back any value, also after a last line without a line end', async () => {
    await forAll(60, async (draw) => {
      const value = draw.text(8, ["'", '\\', 'n', '1', '\n', '\r', '\t', ' ', '#', 'ü', '\udcfc', '\u2028']);
      writeFileSync(file, 'a = 1');
      await writeSettings(data, { b: value });
      assert.deepEqual(await readSettings(data), { a: '1', b: value });
    });
  });

  it('gives a paused command its bytes back', async () => {
    writeFileSync(file, "archive_command = 'cp\\t%p /K\xf6ln/\\374/it\\'s'\n", 'latin1');
    const pauses = await Pauses.read(data);
    pauses.pause('archive_command');
    await pauses.write();
    await Pauses.endAll(data);
    assert.equal(readFileSync(file, 'latin1'), "archive_command = 'cp\t%p /K\xf6ln/\xfc/it''s'\n");
  });
});
