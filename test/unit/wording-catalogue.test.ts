import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { readdirSync } from 'node:fs';
import { afterEach, describe, it } from 'node:test';
import { object, text } from '../../src/adapters/etcd/stores/json-record.js';
import { problemCodes, textOrEmpty, withProblems } from '../../src/adapters/etcd/stores/problem-fields.js';
import { StoredRecord } from '../../src/adapters/etcd/stores/stored-record.js';
import { sealTextsWith } from '../../src/adapters/etcd/stores/stored-texts.js';
import { findings, problems } from '../../src/domain/problems/catalogue.js';
import { foreign, UNCODED, type ForeignText, type Problem } from '../../src/domain/problems/problem.js';

const cause = problems({
  died: ({ error, starts }: { error: ForeignText; starts: number }) => [
    `died ${starts} times: ${error.text}`,
  ],
  idle: () => ['idle'],
});
const found = findings({
  unfit: { 'is-unfit': ({ why }: { why: Problem }, member) => [`unfit: ${why.text}`, `repair ${member}`] },
});
const died = cause('died', 'pg01', { error: foreign('no space left'), starts: 3 });

const record = new StoredRecord(
  'report',
  4_096,
  withProblems(
    object({ unfit: text(1_000, '').optional(), refusal: textOrEmpty(1_000, ''), codes: problemCodes }),
    'unfit',
    'refusal',
  ),
);
const read = (stored: string) => record.parse(Buffer.from(stored), 'key');

describe('a problem', () => {
  afterEach(() => sealTextsWith([]));

  it('keeps its hosts apart, and gets the kind and weight of its section', () => {
    const { kind, weight, hosts, wayOut } = found('is-unfit', ['db.east', 'db.west'], {
      why: cause('idle', []),
    });
    assert.deepEqual([kind, weight, hosts], ['unfit', 'forbids', ['db.east', 'db.west']]);
    assert.equal(wayOut, 'repair db.east, db.west');
  });

  it("has a public text without another program's words, also if it only quotes a problem that has them", () => {
    const { text: whole, publicText = '' } = found('is-unfit', 'pg01', { why: died });
    assert.match(whole, /no space left/);
    assert.match(publicText, /^unfit: died 3 times: \(hidden/);
    assert.equal(cause('idle', []).publicText, undefined);
  });

  it("is stored so that only a host with the key can read another program's words", () => {
    sealTextsWith([randomBytes(32)]);
    const stored = record.stored({ unfit: died, refusal: undefined });
    assert.doesNotMatch(stored, /no space/);
    assert.deepEqual(read(stored), { unfit: { ...died, values: { starts: 3 } }, refusal: undefined });
    sealTextsWith([]);
    assert.equal(read(stored).unfit?.text, died.publicText);
    assert.equal(read(stored).unfit?.code, 'died');
  });

  it('keeps its sentence where 0.6.0 reads it, and is read from what 0.6.0 has written', () => {
    const stored = JSON.parse(record.stored({ unfit: died, refusal: undefined })) as Record<string, unknown>;
    assert.deepEqual([stored['unfit'], stored['refusal']], [died.text, '']);
    const { refusal } = read('{"refusal": "no route"}');
    assert.deepEqual([refusal?.code, refusal?.text], [UNCODED, 'no route']);
  });
});

it('no two entries of the catalogue have the same code', async () => {
  const source = new URL('../../src/', import.meta.url);
  const files = readdirSync(source, { recursive: true, encoding: 'utf8' }).filter((file) =>
    /^(domain\/problems\/.+\/.+|managers\/.+\/wording)\.js$/.test(file),
  );
  const modules = await Promise.all(
    files.map((file) => import(new URL(file, source).href) as Promise<object>),
  );
  const codes = modules
    .flatMap(Object.values)
    .flatMap((one: { codes?: readonly string[] }) => one.codes ?? []);
  assert.ok(codes.length > 300);
  assert.deepEqual(
    codes.filter((code, at) => codes.indexOf(code) !== at),
    [],
  );
});
