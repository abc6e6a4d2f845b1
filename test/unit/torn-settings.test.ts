import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import { APPENDED, dropTornLines, writeSettings } from '../../src/adapters/postgres/settings/settings.js';

describe('postgresql.auto.conf after a power loss', () => {
  const data = mkdtempSync(join(tmpdir(), 'pgcm-torn-'));
  after(() => rmSync(data, { recursive: true }));
  const mended = async (text: string): Promise<string> => {
    writeFileSync(join(data, 'postgresql.auto.conf'), text);
    await dropTornLines(data);
    return readFileSync(join(data, 'postgresql.auto.conf'), 'utf8');
  };
  const site = "work_mem = '8MB'\n";
  const marked = `${site}\n${APPENDED}\n`;

  it('loses the appended lines from the first damaged one on', async () => {
    assert.equal(await mended(`${site}\0\0\0`), site);
    assert.equal(await mended(`${marked}synchronous_sta\0\0\0`), marked);
    assert.equal(await mended(`${site}\0\0\0file'\narchive_command = ''\n`), site);
    assert.equal(await mended(`${marked}restore_command = '`.padEnd(4_096, 'x')), marked);
  });

  it('loses them also if a rebuild adds its settings before any start', async () => {
    writeFileSync(join(data, 'postgresql.auto.conf'), `${site}\0\0\0`);
    await writeSettings(data, { fsync: 'on' });
    assert.equal(readFileSync(join(data, 'postgresql.auto.conf'), 'utf8'), `${site}fsync = 'on'\n`);
  });

  it("keeps an administrator's lines", async () => {
    for (const text of [`${marked}jit = off`, `# \0\n${site}`, `${site}jit = off`.padEnd(4_096)])
      assert.equal(await mended(text), text);
  });
});
