import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, describe, it } from 'node:test';
import { buildId } from '../../src/util/version.js';
import type { MemberReport } from '../../src/domain/cluster/coordination.js';
import {
  listedMember,
  memberReport,
  moveRequest,
  serialiseReport,
} from '../../src/adapters/etcd/stores/cluster/coordination-store.js';
import { sealTextsWith } from '../../src/adapters/etcd/stores/stored-texts.js';
import { parseAddress } from '../../src/domain/address.js';
import { failedLogins, reported } from '../../src/domain/problems/members/reports.js';
import { foreign, plainValues, uncoded } from '../../src/domain/problems/problem.js';
import { keptProblem } from '../../src/domain/replication/lost-wal.js';

const report: MemberReport = {
  ...{ name: 'pg01', state: 'standby', primaryOf: 0, streams: true, record: 3 },
  ...{ position: 0n, asks: 0, answers: 0, doing: 'follows pg02' },
};

const stored = (value: MemberReport): MemberReport =>
  memberReport.parse(Buffer.from(serialiseReport(value)), '/key');

const json = (value: MemberReport): Record<string, unknown> =>
  JSON.parse(serialiseReport(value)) as Record<string, unknown>;

/** Reads a report with these fields, as another release has written it. */
const foreignReport = (fields: object): MemberReport =>
  memberReport.parse(Buffer.from(JSON.stringify({ ...json(report), ...fields })), '/key');

function withAllProblems(error: string): MemberReport {
  const quoted = { error: foreign(error) };
  const refusal = reported('admission-rejected', [], quoted);
  return {
    ...report,
    unfit: reported('unfit-broken-line', [], { ...quoted, file: `/${error.slice(1)}`, line: 7 }),
    problem: reported('postgres-died', [], quoted),
    unserved: failedLogins({ cause: 'lost-memory', detail: error }, 'maintenance'),
    stoppedCopy: reported('copy-failed-twice', 'pg01', { ...quoted, isNative: true }),
    keptCommits: keptProblem({
      name: 'pg01',
      count: 2,
      first: 'a',
      last: 'b',
      doubt: error,
      isGivenUp: false,
    }),
    admission: { timeline: 3, recheck: 0, refusal, reaches: [] },
  };
}

const problemsIn = ({ unfit, problem, unserved, stoppedCopy, keptCommits, admission }: MemberReport) =>
  [unfit, problem, unserved, stoppedCopy, keptCommits, admission?.refusal].map((one) => one ?? assert.fail());

describe('the report of a member', () => {
  afterEach(() => sealTextsWith([]));

  it('is valid without its optional fields', () => {
    assert.deepEqual(stored(report), report);
  });

  it('keeps the code, hosts, plain values and text of each problem', () => {
    sealTextsWith([randomBytes(32)]);
    const full = withAllProblems('a secret');
    const expected = problemsIn(full).map(({ code, hosts, values, text }) => [
      code,
      hosts,
      plainValues(values),
      text,
    ]);
    assert.deepEqual(
      problemsIn(stored(full)).map(({ code, hosts, values, text }) => [code, hosts, values, text]),
      expected,
    );
  });

  it("hides another program's words, and is the same each time, so that it causes no write", () => {
    sealTextsWith([randomBytes(32)]);
    assert.doesNotMatch(serialiseReport(withAllProblems('a secret')), /a secret/);
    assert.equal(serialiseReport(withAllProblems('a secret')), serialiseReport(withAllProblems('a secret')));
  });

  it('shows the error of its last action only to a host with the key', () => {
    const failed = { ...report, doing: 'a secret', hasFailed: true };
    sealTextsWith([randomBytes(32)]);
    assert.doesNotMatch(serialiseReport(failed), /a secret/);
    assert.deepEqual(stored(failed), failed);
  });

  it('has the text fields that 0.6.0 reads', () => {
    const unfit = reported('unfit-unguarded', []);
    const admission = { timeline: 3, recheck: 0, refusal: undefined, reaches: [] };
    const fields = json({ ...report, unfit, admission });
    assert.deepEqual([fields['unfit'], fields['admission']], [unfit.text, { ...admission, refusal: '' }]);
    assert.deepEqual(stored({ ...report, admission }).admission, admission);
  });

  it('stays within the size that 0.6.0 reads, and loses no problem, whatever its texts contain', () => {
    for (const keys of [[], [randomBytes(32)]])
      for (const character of ['x', '"', 'я', '語', '😀']) {
        sealTextsWith(keys);
        const long = character.repeat(2_000);
        const limits = Array.from({ length: 5 }, () => ({ prevents: [], text: long }));
        const full = { ...withAllProblems(long), doing: long, limits };
        assert.ok(Buffer.byteLength(serialiseReport(full)) <= 4_096, `too large with ${character}`);
        assert.equal(problemsIn(stored(full)).length, 6);
        const { unfit, problem } = stored({
          ...report,
          doing: long,
          unfit: uncoded(long),
          problem: uncoded(long),
        });
        for (const one of [unfit, problem]) assert.ok(one?.text.startsWith(character.repeat(150)), character);
        assert.equal(
          stored({ ...report, doing: long, unserved: full.unserved }).unserved?.values['cause'],
          'lost-memory',
        );
      }
  });

  it('is read although a later release has made it larger, or has codes of another form', () => {
    const later = foreignReport({ more: 'x'.repeat(30_000), unfit: 'why', codes: { unfit: { code: 7 } } });
    assert.deepEqual(later, { ...report, unfit: uncoded('why') });
  });

  it('says whether the member is idle, also if 0.6.0 has written it', () => {
    for (const [doing, isIdle] of [
      ['this member is the primary', true],
      ['this member is a standby', true],
      ['this member is a standby. The clock is wrong', undefined],
    ] as const)
      for (const read of [foreignReport({ doing }), stored({ ...report, doing: 'reworded', isIdle })])
        assert.equal(read.isIdle, isIdle, doing);
  });

  it('has the same kept commits as the entry in the member list, which would otherwise be renewed for ever', () => {
    for (const keys of [[], [randomBytes(32)]]) {
      sealTextsWith(keys);
      const { keptCommits } = withAllProblems('語'.repeat(100));
      const entry = {
        name: 'pg01',
        host: 'a',
        address: parseAddress('10.0.0.1'),
        port: 1,
        api: '',
        keptCommits,
      };
      const listed = listedMember.parse(Buffer.from(listedMember.stored(entry)), '/key');
      assert.deepEqual(listed.keptCommits, stored({ ...report, keptCommits }).keptCommits);
    }
  });
});

it('a stored move without `handover` still opens, and waits for the shutdown', () => {
  const move = { id: 'a', from: 'pg01', timeline: 3, to: 'pg02' };
  assert.deepEqual(moveRequest.parse(Buffer.from(JSON.stringify(move)), '/key'), {
    ...move,
    handover: 1_000,
  });
});

describe('the ID of the build', () => {
  it('comes from build.json, and is "unknown" if that file is missing or damaged', async (t) => {
    const folder = await mkdtemp(join(tmpdir(), 'pgcm-build-'));
    t.after(() => rm(folder, { recursive: true }));
    const file = join(folder, 'build.json');
    assert.equal(await buildId(file), 'unknown');
    for (const [text, id] of [
      ['{"id": "1f2e3d"}', '1f2e3d'],
      ['{"id": 7}', 'unknown'],
      ['null', 'unknown'],
      ['{', 'unknown'],
    ] as const) {
      await writeFile(file, text);
      assert.equal(await buildId(file), id);
    }
  });
});
