import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { describe, it } from 'node:test';
import { fileURLToPath } from 'node:url';
import { z } from 'zod';
import { allRecords } from '../../scripts/docs/records.js';
import { recordsDocument } from '../../scripts/docs/records.js';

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
      const rows = recordsDocument([entry])
        .split('\n')
        .filter((line) => line.startsWith('| `'));
      assert.ok(rows.length > 0, `docs/reference/records.md has no fields for "${entry.title}"`);
      for (const row of rows)
        assert.doesNotMatch(row, /\| +\|$/, `a field of "${entry.title}" has no description: ${row}`);
    }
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
