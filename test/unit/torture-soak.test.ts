import assert from 'node:assert/strict';
import { it } from 'node:test';
import { parseOptions } from '../torture/options.js';
import type { Acknowledged } from '../torture/records.js';
import { restarts, trendTable, type Sample } from '../torture/soak/resources.js';
import { soakViolations, type SoakFacts } from '../torture/soak/verdict.js';

const write = (id: number): Acknowledged => ({
  kind: 'acknowledged',
  client: 0,
  id,
  sent: id,
  done: id,
  server: `pg0${id}`,
  timeline: id,
});
const calm: SoakFacts = {
  minutes: 60,
  switchovers: 1,
  records: [write(1), write(2)],
  rows: new Set([1, 2]),
  messages: [{ event: 'test', text: 'a test' }],
  work: { backups: 30 },
};

it('a calm hour passes', () => assert.deepEqual(soakViolations(calm), []));

const troubles: Record<string, [Partial<SoakFacts>, RegExp]> = {
  'a lost row': [{ rows: new Set([1]) }, /1 acknowledged rows are missing/],
  'an unplanned failover': [{ switchovers: 0 }, /2 primaries/],
  'no write at all': [{ switchovers: 0, records: [] }, /0 primaries/],
  "a client's error": [
    { records: [...calm.records, { kind: 'refused', client: 0, done: 3, message: 'reset' }] },
    /reset/,
  ],
  'a notification': [{ messages: [{ event: 'problem', text: 'pg02 lags' }] }, /pg02 lags/],
  'a schedule that has stopped': [{ work: { backups: 2 } }, /only 2 backups/],
};
for (const [name, [facts, violation]] of Object.entries(troubles))
  it(`the soak test fails for ${name}`, () =>
    assert.match(soakViolations({ ...calm, ...facts }).join(), violation));

const series = (host: string, measure: Sample['measure'], values: number[]): Sample[] =>
  values.map((value, minute) => ({ minute, host, subject: 'proxy', measure, value }));

it('the samples show a restart, and the trend by quarters', () => {
  const samples = [
    ...series('pg01', 'pid', [7, 7, 8, 8]),
    ...series('pg02', 'pid', [9, 9, 9, 9]),
    ...series('pg01', 'open files', [1, 3, 5, 5, 6, 8, 9, 9]),
  ];
  assert.deepEqual(restarts(samples), ['proxy has restarted on pg01 in minute 2']);
  assert.deepEqual(trendTable(samples, 8).split('\n').slice(2), [
    '| proxy: open files | 2 (1 to 3) | 5 (5 to 5) | 7 (6 to 8) | 9 (9 to 9) |',
  ]);
});

it('--soak takes an hour, and refuses the options for faults', () => {
  assert.deepEqual(parseOptions(['--soak', '--out', 'x']), {
    soak: { minutes: 60, out: 'x', name: 'torture', keep: false },
  });
  assert.throws(
    () => parseOptions(['--soak', '--cluster', 'pacemaker']),
    /--cluster cannot be combined with --soak/,
  );
});
