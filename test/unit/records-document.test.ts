import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { describe, it } from 'node:test';
import { fileURLToPath } from 'node:url';
import { z } from 'zod';
import { allRecords, fieldRows, recordsDocument } from '../../scripts/docs/records.js';

const document = fileURLToPath(new URL('../../../docs/reference/records.md', import.meta.url));

describe('docs/reference/records.md, which describes the JSON documents of pgcm', () => {
  it('is up to date', () => {
    const text = readFileSync(document, 'utf8');
    assert.ok(
      text === recordsDocument(),
      'docs/reference/records.md is outdated: run `npm run build`, and then `node scripts/update-docs.mjs`',
    );
  });

  it('explains every field', () => {
    for (const entry of allRecords) {
      const rows = fieldRows(entry);
      assert.ok(rows.length > 0, `docs/reference/records.md has no fields for "${entry.title}"`);
      for (const { path, about } of rows)
        assert.notEqual(about, '', `"${entry.title}" does not describe ${path}`);
    }
  });

  it('describes an object once, but repeats one that differs', () => {
    const inner = z.object({ a: z.string(), b: z.string(), c: z.string() });
    const outer = z.object({ same: z.array(inner), other: inner.extend({ c: z.number() }) });
    const text = recordsDocument(
      Object.entries({ outer, inner }).map(([title, schema]) => ({
        title,
        where: '/',
        about: '',
        record: { schema },
      })),
    );
    assert.match(text, /`same` .* see \[inner\]\(#inner\)\. \|\n\| `other` .*\n\| `other\.a` /);
  });

  it('marks lists, optional fields, and fields that depend on the value of `kind`', () => {
    const schema = z.object({
      kinds: z
        .discriminatedUnion('kind', [
          z.object({ kind: z.literal('a').meta({ description: 'A.' }) }),
          z.object({
            kind: z.literal('b').meta({ description: 'B.' }),
            why: z.string().meta({ description: 'W.' }),
          }),
        ])
        .meta({ description: 'K.' }),
      list: z.array(z.object({ n: z.number().meta({ description: 'x|y' }) })).optional(),
      either: z.enum(['up', 'lost']),
    });
    const text = recordsDocument([{ title: 'T', where: '/t', about: 'About.', record: { schema } }]);
    const rows = text
      .slice(text.lastIndexOf('\n| --- |') + 1)
      .split('\n')
      .slice(1);
    assert.deepEqual(rows, [
      '| `kinds` | object | K. |',
      '| `kinds.kind` | `"a"` | A. |',
      '| `kinds.kind` | `"b"` | B. |',
      '| `kinds.why` | string, with `"b"` | W. |',
      '| `list` | list of object, optional |  |',
      '| `list[].n` | number | x\\|y |',
      '| `either` | `"up"` \\| `"lost"` |  |',
      '',
    ]);
  });
});
