import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { after, describe, it } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { Checkout } from '../../scripts/test/runner/checkout.js';
import { nextTurns } from '../../scripts/test/runner/gate.js';
import { Journal } from '../../scripts/test/runner/journal.js';
import { plan, recordsOf, type Planned } from '../../scripts/test/runner/plan.js';
import { readRecords, type Records } from '../../scripts/test/runner/records.js';
import { noResult } from '../../scripts/test/runner/results.js';
import { inOrder, runJobs } from '../../scripts/test/runner/schedule.js';
import { select, type Wanted } from '../../scripts/test/runner/selection.js';
import { stagesFor } from '../../scripts/test/runner/stages.js';
import { subjects } from '../../scripts/test/runner/subjects.js';
import { packageFile } from '../../src/util/files/package-root.js';
import { useVirtualTime } from '../support/virtual-time.js';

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
});

describe('the release gate', () => {
  useVirtualTime({ limit: Infinity });

  it('knows which files boot installed hosts', () => {
    const installed = ids(files.filter(({ isInstalled }) => isInstalled));
    const names = ['readme', 'lost-hosts', 'move-in', 'torture'];
    assert.deepEqual(
      names.filter((name) => installed.includes(`acceptance: ${name}`)),
      names.slice(0, 3),
    );
  });

  it('fits into 70 minutes on two processors by the recorded durations, whoever has the turn', async () => {
    const all = plan({ parts }, files, checkout, {
      records: readRecords(checkout.root),
      journal: newJournal(),
    });
    let waiting = all
      .filter(({ isInGate }) => !isInGate)
      .map((file) => ({ ...file, passedAt: file.lastPass?.at }));
    while (waiting.length > 0) {
      const [turns, start] = [nextTurns(waiting), Date.now()];
      const gate = inOrder<Planned>([...all.filter(({ isInGate }) => isInGate), ...turns]);
      await runJobs(gate, 2, ({ ms }) => delay(ms ?? 0), new AbortController().signal);
      const minutes = (Date.now() - start) / 60_000;
      assert.ok(minutes < 70, `${Math.round(minutes)} minutes with ${ids(turns).join(', ')}`);
      waiting = waiting.filter((file) => !turns.includes(file));
    }
  });
});
