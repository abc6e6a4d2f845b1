import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { it } from 'node:test';
import { readSpecFile, specFile, type WholeSpec } from '../../src/cli/operations/spec-file.js';
import { specText } from '../../src/cli/operations/spec-text.js';
import { hasCode } from '../../src/domain/errors.js';
import { describeChanges } from '../../src/domain/operations/spec-changes.js';
import { EMPTY_SPEC, withMember, type Spec } from '../../src/domain/operations/spec.js';

const REJECT = 'host all intern all reject';
const now: Spec = withMember(
  { ...EMPTY_SPEC, revision: 12, syncMode: 'strict', hba: [REJECT], settings: { work_mem: '8MB' } },
  'pg02',
  { priority: 10, zone: 'east', readers: false, maintenance: true, settings: { jit: 'off' } },
);
const listed = specFile(now, ['pg01', 'pg02']);
const unmarked = specText(now, ['pg01', 'pg02']);
const PARTS = [
  /^sync-mode.*/m,
  /^.*reject.*/m,
  /^work_mem.*/m,
  /^priority = 10/m,
  /^zone = "east"/m,
  /^readers = false/m,
  /^settings\.jit.*/m,
  /^\[members\.pg02\][^[]*/m,
];

async function read(content: string | Buffer, spec = now): Promise<WholeSpec> {
  const folder = mkdtempSync(join(tmpdir(), 'pgcm-spec-'));
  writeFileSync(join(folder, 'file'), content);
  return readSpecFile(join(folder, 'file'), spec, new AbortController().signal).finally(() =>
    rmSync(folder, { recursive: true }),
  );
}

it('a file from the current revision may remove anything, and any other file needs consent for that', async () => {
  for (const part of PARTS) {
    const { spec, doubt } = await read(listed.replace(part, ''));
    assert.notDeepEqual(describeChanges(now, spec), []);
    assert.equal(doubt, undefined);
    assert.match((await read(unmarked.replace(part, ''))).doubt ?? '', /would remove/, String(part));
  }
});

it('a file of unknown origin may add and change values', async () => {
  assert.equal((await read(unmarked.replace('"8MB"', '"9MB"\njit = "on"'))).doubt, undefined);
});

it('a file from an older revision needs consent for any change, but not for none', async () => {
  for (const later of [{ settings: { work_mem: '9MB' } }, { hba: [] }, { syncStandbys: 2 }])
    assert.match((await read(listed, { ...now, ...later, revision: 13 })).doubt ?? '', /from revision 12/);
  const upgraded = { from: 15, to: 17, isBack: false } as Spec['upgraded'];
  assert.equal((await read(listed, { ...now, upgraded, revision: 13 })).doubt, undefined);
});

it('a file of another cluster needs consent, although it has the same revision', async () => {
  assert.match((await read(specFile({ ...now, hba: [] }, []))).doubt ?? '', /another cluster/);
});

it('a program may name the revision alone', async () => {
  const from = (revision: number) => read(`hba = []\n[made-from]\nrevision = ${revision}`);
  assert.equal((await from(12)).doubt, undefined);
  assert.notEqual((await from(11)).doubt, undefined);
});

it('a program removes pools only if it says that it knows them', async () => {
  const pooled = { ...now, pools: { 'client-tls': 'require' } };
  const file = 'hba = []\n[made-from]\nrevision = 12\n';
  assert.deepEqual((await read(file, pooled)).spec.pools, pooled.pools);
  assert.equal((await read(`${file}knows-pools = true`, pooled)).spec.pools, undefined);
  assert.equal(
    (await read(specFile(pooled, []).replace(/^client-tls.*/m, ''), pooled)).spec.pools,
    undefined,
  );
});

it('a truncated file removes nothing unasked, wherever it ends', async () => {
  // At the end of each line, and in its last word.
  for (const length of [...listed.matchAll(/.$/gm)].flatMap(({ index }) => [index, index + 1])) {
    const found = await read(listed.slice(0, length)).catch((error: unknown) => {
      assert.ok(hasCode(error, 'usage'));
    });
    if (found !== undefined && found.doubt === undefined)
      assert.deepEqual(describeChanges(now, found.spec), [], listed.slice(0, length));
  }
});

it('a file from Windows keeps its origin, unless it is UTF-16, which is refused', async () => {
  const text = `\ufeff${listed.replace(/^work_mem.*/m, '').replaceAll('\n', '\r\n')}`;
  const { spec, doubt } = await read(text);
  assert.deepEqual([describeChanges(now, spec), doubt], [['work_mem: 8MB -> not set'], undefined]);
  await assert.rejects(read(Buffer.from(text, 'utf16le')), /Save the file as UTF-8/);
});

it('a file without content, or with a setting below its origin, is refused', async () => {
  for (const text of ['', '\ufeff\r\n', '# nothing', listed.slice(listed.indexOf('[made-from]'))])
    await assert.rejects(read(text), /is empty/);
  await assert.rejects(read(`${listed}jit = "on"`), /above that section/);
});
