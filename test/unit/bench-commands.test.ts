import assert from 'node:assert/strict';
import { it } from 'node:test';
import { commandTable } from '../../bench/commands/command-table.js';

it('the table of the commands compares medians, and leaves out what was not measured', () => {
  const lines = commandTable(
    [
      {
        manager: 'pgcm',
        size: 'small',
        commands_ms: { status: { min: 400, median: 500, max: 900 } },
        logins_per_second: 0.5,
      },
      {
        manager: 'against',
        size: 'small',
        commands_ms: { status: { min: 1_000, median: 1_000, max: 1_000 } },
        logins_per_second: 2,
      },
      { manager: 'patroni', size: 'large', commands_ms: { status: { min: 300, median: 300, max: 300 } } },
    ],
    'abc',
  );
  assert.deepEqual(
    lines.filter((line) => /\d|\*\*/.test(line)),
    [
      '| **small cluster** |  |  |  |  |',
      '| `status` | 0.50 s (0.40 to 0.90) | 1.00 s | 0.50 |  |',
      '| logins a second at the idle primary | 0.50 | 2.00 | 0.25 |  |',
      '| **large cluster** |  |  |  |  |',
      '| `status` |  |  |  | 0.30 s |',
    ],
  );
});
