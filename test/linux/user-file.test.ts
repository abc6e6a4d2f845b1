import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { symlinkSync, truncateSync } from 'node:fs';
import { dirname } from 'node:path';
import { describe, it } from 'node:test';
import { decodeExactly, editable, encodeExactly, withLines } from '../../src/util/files/editable-text.js';
import { ifExists } from '../../src/util/files/if-exists.js';
import { readUserBytes, readUserText, SMALL_FILE } from '../../src/util/files/user-file.js';
import { temporaryFile } from '../support/config.js';
import { forAll, type Draw } from '../support/property.js';

const limits = { limit: SMALL_FILE };
const latin1 = (text: string): Buffer => Buffer.from(text, 'latin1');
const utf16 = (text: string): Buffer => Buffer.from(text, 'utf16le');

/** Parts of UTF-8 and UTF-16, with overlong forms, encoded surrogates and characters that are cut off. */
const PIECES =
  '61 0a 0d0a 00 fc c3bc c3 e282ac e282 f09f8280 f09f c080 eda080 edb280 f4908080 efbbbf fffe feff';

const anyBytes = (draw: Draw): Buffer => Buffer.from(draw.text(12, PIECES.split(' ')), 'hex');

describe('reading a file of the administrator', () => {
  it('gives the same text for every byte order mark and line end', async () => {
    await forAll(100, async (draw) => {
      const clean = draw.text(20, ['a', ' ', '\n', 'ü', '€', '😀', '#']);
      const saved = clean.replaceAll('\n', draw.one('\n', '\r\n', '\r'));
      const marked = `\uFEFF${saved}`;
      const bytes = draw.one(Buffer.from(saved), Buffer.from(marked), utf16(marked), utf16(marked).swap16());
      assert.equal(await readUserText(temporaryFile(bytes), limits), clean);
    });
  });

  it('names the file and the line if the encoding is unknown', async () => {
    const file = temporaryFile(latin1('a\nb\nKöln\n'));
    await assert.rejects(readUserText(file, limits), {
      code: 'usage',
      message: `${file}: is not UTF-8 text: line 3 has a character in another encoding, such as Latin-1. Save the file as UTF-8`,
    });
    await assert.rejects(readUserText(temporaryFile(utf16('abc')), limits), /line 1 has a NUL byte/);
  });

  it('accepts a file at the limit, and refuses a larger one', async () => {
    const file = temporaryFile('');
    truncateSync(file, SMALL_FILE);
    assert.equal((await readUserBytes(file, limits)).length, SMALL_FILE);
    for (const size of [SMALL_FILE + 1, 8 * 1_024 ** 3]) {
      truncateSync(file, size);
      await assert.rejects(readUserBytes(file, limits), { code: 'usage', message: /is larger than 1MB/ });
    }
  });

  it('applies the limit to a file that does not tell its size', async () => {
    await assert.rejects(readUserBytes('/proc/self/status', { limit: 10 }), /is larger than 10B/);
  });

  it('refuses a folder, a device and a named pipe, and follows a link', async () => {
    const file = temporaryFile('text');
    execFileSync('mkfifo', [`${file}.pipe`]);
    symlinkSync(file, `${file}.link`);
    await assert.rejects(readUserBytes(dirname(file), limits), /cannot be read: this is a directory$/);
    await assert.rejects(readUserBytes('/dev/zero', limits), /this is not a regular file$/);
    await assert.rejects(readUserBytes(`${file}.pipe`, limits), /this is not a regular file$/);
    assert.equal(await readUserText(`${file}.link`, limits), 'text');
  });

  it('lets ifExists() allow a missing file, but no other problem', async () => {
    const file = temporaryFile('');
    assert.equal(await ifExists(readUserBytes(`${file}.missing`, limits)), undefined);
    await assert.rejects(ifExists(readUserBytes(dirname(file), limits)), /this is a directory/);
  });
});

describe('changing a file of the administrator', () => {
  it('gives back any bytes if nothing is changed', async () => {
    await forAll(3_000, (draw) => {
      const bytes = anyBytes(draw);
      const file = editable(bytes);
      assert.deepEqual(file.toBytes(file.text), bytes);
      assert.deepEqual(encodeExactly(decodeExactly(bytes)), bytes);
    });
  });

  it('changes only the bytes that were replaced, and writes new text as UTF-8', async () => {
    await forAll(1_000, (draw) => {
      const [before, after] = [Buffer.concat([latin1('#'), anyBytes(draw)]), anyBytes(draw)];
      const around = (text: string): Buffer => Buffer.concat([before, Buffer.from(text), after]);
      const file = editable(around('OLD'));
      assert.deepEqual(file.toBytes(file.text.replace('OLD', 'grün')), around('grün'));
    });
  });

  it('ends new lines with CRLF, if all old ones do', () => {
    const added = (text: string): string => editable(latin1(text)).toBytes(`${text}new\n`).toString();
    assert.equal(added('a\r\nb\r\n'), 'a\r\nb\r\nnew\r\n');
    assert.equal(added('a\r\nb\n'), 'a\r\nb\nnew\n');
    assert.equal(added(''), 'new\n');
  });

  it('adds lines after the byte order mark, with the line ends of the file', () => {
    const lines = { first: 'first\n', last: 'last\n' };
    assert.deepEqual(withLines(latin1('Köln\r\nb'), lines), latin1('first\r\nKöln\r\nb\r\nlast\r\n'));
    assert.deepEqual(withLines(Buffer.from('\uFEFFa\n\n'), lines), Buffer.from('\uFEFFfirst\na\n\nlast\n'));
    assert.deepEqual(withLines(utf16('\uFEFFa\n'), lines), utf16('\uFEFFfirst\na\nlast\n'));
    assert.deepEqual(withLines(Buffer.alloc(0), { last: 'last\n' }), latin1('last\n'));
    assert.deepEqual(withLines(latin1('a'), { first: 'first\n' }), latin1('first\na'));
  });
});
