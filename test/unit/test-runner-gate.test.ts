import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { after, describe, it } from 'node:test';
import { inBatches } from '../../scripts/test/runner/batches.js';
import { Checkout } from '../../scripts/test/runner/checkout.js';
import { nextTurns } from '../../scripts/test/runner/gate.js';
import { Journal } from '../../scripts/test/runner/journal.js';
import { plan, recordsOf } from '../../scripts/test/runner/plan.js';
import { readRecords, recordsFile, writeRecords, type Records } from '../../scripts/test/runner/records.js';
import { noResult } from '../../scripts/test/runner/results.js';
import { select, type Wanted } from '../../scripts/test/runner/selection.js';
import { stagesFor } from '../../scripts/test/runner/stages.js';
import { subjects } from '../../scripts/test/runner/subjects.js';
import { packageFile } from '../../src/util/files/package-root.js';

const folder = mkdtempSync(join(tmpdir(), 'pgcm-gate-'));
after(() => rmSync(folder, { recursive: true }));
const newJournal = () => new Journal(join(mkdtempSync(join(folder, 'run-')), 'journal.jsonl'));

const checkout = new Checkout(dirname(packageFile('package.json')));
const stages = stagesFor({ PGCM_RELEASE: 'bookworm' }, '20.11.0');
const parts = stages.map(({ part }) => part);
const files = select({ parts }, stages, checkout, undefined);
const ids = (some: readonly { id: string }[]) => some.map(({ id }) => id);

describe('the subjects', () => {
  const slowAfter = (file: string) =>
    select({ parts: ['acceptance'] }, stages, checkout, [file]).filter(({ isQuick }) => !isQuick);

  it('give each slow file exactly one', () => {
    const count = (id: string) => subjects.filter(({ tests }) => tests.test(id.replace(/.*: /, ''))).length;
    assert.deepEqual(ids(files.filter(({ id, isQuick }) => !isQuick && count(id) !== 1)), []);
  });

  it('name only code that exists', () => {
    const missing = subjects
      .flatMap(({ code }) => code)
      .filter((start) => !checkout.files.some((file) => file.startsWith(start)));
    assert.deepEqual(missing, []);
  });

  it('let a change to backups run their tests, and no upgrade of Debian', () => {
    assert.deepEqual(ids(slowAfter('src/operations/backup/new.ts')), [
      'acceptance: azure',
      'acceptance: backups',
      'acceptance: disk-layouts',
      'acceptance: extensions',
      'acceptance: second-site',
      'acceptance: stray-server',
    ]);
  });

  it("let a change to shared code run the gate's fixed files", () => {
    const fixed = files.filter((one) => one.stage.name === 'acceptance' && one.isInGate && !one.isQuick);
    assert.ok(ids(fixed).includes('acceptance: torture'));
    assert.deepEqual(ids(slowAfter('src/util/new.ts')), ids(fixed));
  });

  it("let a change to a test's helper run that test", () => {
    assert.deepEqual(ids(slowAfter('test/acceptance/next-debian.ts')), [
      'acceptance: debian-upgrade',
      'acceptance: newest',
    ]);
  });
});

describe('slow files', () => {
  const two = files.filter(({ id }) => /^acceptance: (recover|vip)$/.test(id));
  const old: Records = {
    'acceptance: recover': { seconds: 9_000, at: '2020-01-01' },
    'acceptance: vip': { seconds: 600, at: '2020-01-02' },
  };
  const planned = (wanted: Partial<Wanted>, journal: Journal, records = old) =>
    plan({ parts, ...wanted }, two, checkout, { records, journal });
  const passed = { ...noResult, passed: 1, ms: 9_000_000 };

  it('take turns, oldest first, also in a new clone', () => {
    const journal = newJournal();
    const first = planned({ isGate: true }, journal);
    assert.deepEqual(ids(first), ['acceptance: recover']);
    for (const file of first) journal.add(file, passed);
    assert.deepEqual(ids(planned({ isGate: true }, journal)), ['acceptance: vip']);
    assert.deepEqual(ids(planned({ isGate: true }, newJournal(), recordsOf(planned({}, journal)))), [
      'acceptance: vip',
    ]);
  });

  it('keep their turn if they are flaky', () => {
    const journal = newJournal();
    for (const file of planned({ isGate: true }, journal))
      for (const result of [{ ...noResult, failed: ['a test'] }, passed]) journal.add(file, result);
    assert.deepEqual(ids(planned({ isGate: true }, journal)), ['acceptance: recover']);
  });

  it('are due until they have passed with the present code of their subject', () => {
    const journal = newJournal();
    const [recover, vip] = planned({ isDue: true }, journal);
    assert.ok(recover && vip);
    journal.add({ ...recover, key: 'other code has changed' }, passed);
    journal.add({ ...vip, subjectKey: 'its subject has changed' }, passed);
    assert.deepEqual(ids(planned({ isDue: true }, journal)), ['acceptance: vip']);
    assert.deepEqual(
      [recover, vip].map(({ about }) => about.includes('src/cli/setup/vip.ts')),
      [false, true],
    );
  });

  const dueAfter = (file: string) =>
    ids(files.filter(({ isQuick, about }) => !isQuick && about.includes(file)));

  it('are not due after a change to shared helpers, or to the files of other tests', () => {
    for (const file of [
      'test/support/eventually.ts',
      'test/model/agent.ts',
      'test/fixtures/crm_mon/moved.xml',
    ])
      assert.deepEqual(dueAfter(file), [], file);
  });

  it('are due after a change to themselves, their own helpers, or the programs that they start', () => {
    assert.deepEqual(ids(files.filter(({ about, source }) => !about.includes(source))), []);
    assert.deepEqual(dueAfter('test/acceptance/next-debian.ts'), [
      'acceptance: debian-upgrade',
      'acceptance: newest',
    ]);
    assert.deepEqual(dueAfter('test/acceptance/npm-switchover-main.ts'), ['acceptance: npm-package']);
  });

  it('are recorded once for each release', () => {
    const root = mkdtempSync(join(folder, 'clone-'));
    mkdirSync(dirname(join(root, recordsFile)), { recursive: true });
    writeFileSync(join(root, recordsFile), '{"release": "1.0.0", "passes": {}}');
    writeFileSync(join(root, 'package.json'), '{"version": "1.1.0"}');
    writeRecords(root, old);
    assert.throws(() => writeRecords(root, {}), /already has the results for 1\.1\.0/);
    assert.deepEqual(readRecords(root), old);
  });
});

describe('the quick files', () => {
  const basic = select({ parts, level: 'basic' }, stages, checkout, undefined);

  it('run either in npm test or in npm test -- ci, and all in the gate', () => {
    const both = [...basic, ...select({ parts, level: 'ci' }, stages, checkout, undefined)];
    assert.deepEqual(ids(both).sort(), ids(files.filter(({ isQuick }) => isQuick)).sort());
    assert.ok(both.every(({ isInGate }) => isInGate));
    assert.ok(ids(basic).includes('contract: demo'));
  });

  it('run once each, most unit files in four batches', () => {
    const jobs = inBatches(
      plan({ parts }, basic, checkout, { records: {}, journal: newJournal() }),
      checkout,
    );
    assert.deepEqual(
      jobs.flatMap(({ batch, source }) => batch ?? source).sort(),
      basic.map(({ source }) => source).sort(),
    );
    assert.equal(jobs.filter(({ batch }) => batch !== undefined).length, 4);
    assert.ok(ids(jobs).includes('unit: typed'));
  });
});

describe('the release gate', () => {
  it('gives two processors to each file that boots installed hosts', () => {
    const installed = ids(files.filter(({ processors }) => processors === 2));
    const names = ['readme', 'lost-hosts', 'move-in', 'torture'];
    assert.deepEqual(
      names.filter((name) => installed.includes(`acceptance: ${name}`)),
      names.slice(0, 3),
    );
  });

  it('fills 20 minutes with turns, and exceeds them only for a single long file', () => {
    const turnsOf = (...minutes: number[]) =>
      nextTurns(minutes.map((one, day) => ({ ms: one * 60_000, passedAt: `2020-01-1${day}` }))).map(
        ({ ms }) => ms / 60_000,
      );
    assert.deepEqual(turnsOf(12, 9, 8, 1), [12, 8]);
    assert.deepEqual(turnsOf(30, 1), [30]);
  });
});
