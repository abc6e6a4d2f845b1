import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { parseAddress } from '../../src/domain/address.js';
import {
  describeRisk,
  lostIn,
  whyRefused,
  type Sighting,
  type RecoverySituation,
} from '../../src/operations/recovery/verdict.js';
import { forkOf } from '../../src/domain/replication/ancestry.js';

const gone = (name: string, change: Partial<Sighting> = {}): Sighting => ({
  ...{ name, votes: true, hasEtcd: false, hasPgcm: false, postgres: { kind: 'down' } },
  member: { name, host: name, address: parseAddress('10.0.0.1'), port: 5432, api: '10.0.0.1:8080' },
  ...change,
});

const standby = (name: string, timeline: number, position: bigint, streams = false): Sighting =>
  gone(name, { votes: false, hasPgcm: true, postgres: { kind: 'standby', timeline, position, streams } });

function situation(change: Partial<RecoverySituation> = {}, entitled = ['pg01', 'pg02']): RecoverySituation {
  return {
    ...{ self: 'pg03', hasMajority: false, isOutdated: false, isForced: false },
    own: { timeline: 3, position: 100n, isPrimary: false, votes: true },
    others: [gone('pg01'), gone('pg02')],
    record: {
      ...{ system: '1', counter: 9, primary: 'pg01', timeline: 3, highest: 3, claim: undefined },
      entitled: new Map(entitled.map((name) => [name, 1n])),
    },
    ...change,
  };
}

const withFourth = (fourth: Sighting): RecoverySituation =>
  situation({ others: [gone('pg01'), gone('pg02'), fourth] });

describe('pgcm recover goes on', () => {
  const cases: Record<string, readonly [RecoverySituation, readonly string[]]> = {
    'if two of three hosts are gone': [situation(), ['pg01', 'pg02']],
    'if another survivor has the same WAL': [withFourth(standby('pg04', 3, 100n)), ['pg01', 'pg02']],
    'if another survivor is further on an abandoned timeline': [
      withFourth(standby('pg04', 2, 900n)),
      ['pg01', 'pg02'],
    ],
    'without a witness that is gone': [
      situation({ others: [gone('pg01'), gone('w', { member: undefined })] }),
      ['pg01', 'w'],
    ],
    'with a majority, if only etcd runs on the entitled member': [
      situation({ hasMajority: true, others: [gone('pg01', { hasEtcd: true }), standby('pg02', 3, 99n)] }, [
        'pg01',
      ]),
      ['pg01'],
    ],
    'with --force, if only the data of etcd is lost': [
      situation({ isForced: true, others: [{ ...standby('pg01', 3, 100n), votes: true }] }),
      [],
    ],
  };
  for (const [name, [given, lost]] of Object.entries(cases))
    it(name, () =>
      assert.deepEqual([whyRefused(given), lostIn(given).map((one) => one.name)], [undefined, lost]),
    );
});

describe('pgcm recover refuses', () => {
  const primary = gone('pg04', { postgres: { kind: 'primary', timeline: 3, position: 1n } });
  const cases: Record<string, readonly [RecoverySituation, RegExp]> = {
    'beside another primary, even with --force': [
      { ...withFourth(primary), isForced: true },
      /^pg04 runs as a primary/,
    ],
    'if another standby reaches a primary': [
      withFourth(standby('pg04', 3, 1n, true)),
      /^pg04 still receives WAL/,
    ],
    'if another survivor has more WAL': [withFourth(standby('pg04', 3, 101n)), /Run pgcm recover on pg04$/],
    'if another survivor has a later timeline': [
      withFourth(standby('pg04', 4, 1n)),
      /Run pgcm recover on pg04$/,
    ],
    'if another survivor cannot be asked': [
      withFourth(gone('pg04', { votes: false, hasPgcm: true })),
      /^pg04 is up, and may have more/,
    ],
    'if a server admits no login': [
      withFourth(gone('pg04', { votes: false, postgres: { kind: 'unknown', why: 'no rule' } })),
      /no rule/,
    ],
    'if etcd has only to be started': [
      situation({ others: [gone('pg01'), { ...standby('pg02', 3, 1n), votes: true }] }),
      /heal by itself.*pg03, pg02/,
    ],
    'if a witness makes a majority': [
      situation({ others: [gone('pg01'), gone('w', { member: undefined, hasEtcd: true })] }),
      /heal by itself/,
    ],
    'if an entitled member is up': [
      situation({ hasMajority: true, others: [gone('pg01'), gone('pg02', { hasPgcm: true })] }),
      /pg02 has every acknowledged/,
    ],
    'if this member is promoted anyway': [
      situation({ hasMajority: true }, ['pg01', 'pg03']),
      /needs no recovery/,
    ],
  };
  for (const [name, [given, why]] of Object.entries(cases))
    it(name, () => assert.match(whyRefused(given) ?? '', why));
});

it('pgcm recover goes on only on the most advanced of many survivors, in any order', () => {
  // From the least to the most advanced. A number could not tell the last two apart.
  const ends = [[2, 2n ** 61n], [3, 99n], [3, 100n], [4, 2n ** 60n], [4, 2n ** 60n + 1n]] as const; // oxfmt-ignore
  const all = ends.map(([timeline, position], rank) => ({ timeline, position, rank }));
  const triples = all.flatMap((a) => all.flatMap((b) => all.map((c) => [a, b, c])));
  for (const own of all)
    for (const survivors of triples) {
      const others = survivors.map(({ rank, timeline, position }) => standby(`s${rank}`, timeline, position));
      const best = Math.max(...survivors.map(({ rank }) => rank));
      for (const [isPrimary, isForced] of [
        [false, false],
        [true, false],
        [false, true],
      ] as const) {
        const given = {
          own: { ...own, isPrimary, votes: true },
          others: [gone('pg01'), ...others],
          isForced,
        };
        assert.equal(
          whyRefused(situation(given))?.split(' ').at(-1),
          best > own.rank ? `s${best}` : undefined,
        );
      }
    }
});

it('pgcm recover on a primary overlooks only the standbys that stream from it', () => {
  const own = { timeline: 3, position: 100n, isPrimary: true, votes: true };
  const why = (...more: Sighting[]): string =>
    whyRefused(situation({ own, others: [gone('pg01'), standby('pg02', 3, 200n, true), ...more] })) ?? '';
  assert.equal(why(), '');
  assert.match(why(gone('pg04', { votes: false, hasPgcm: true })), /^pg04 is up, and may have more/);
  assert.match(why(standby('pg04', 3, 201n)), /^pg04 has more WAL/);
});

it('pgcm recover promises no more than it knows', () => {
  const entitled = ['pg01', 'pg03'];
  assert.match(
    describeRisk(situation({}, entitled)),
    /last heard from etcd, it had every.*cannot tell what happened afterwards/,
  );
  assert.match(describeRisk(situation({ isOutdated: true }, entitled)), /^pgcm does not know/);
  assert.match(describeRisk(situation()), /only pg01, pg02 had every/);
});

it('two histories part where the first one leaves their last common timeline', () => {
  const lineage = (...ends: readonly (readonly [number, bigint])[]) =>
    ends.map(([timeline, position]) => ({ timeline, position }));
  const kept = lineage([2, 50n], [3, 100n]);
  assert.equal(forkOf(lineage([1, 9n], [2, 50n], [3, 999n]), kept), 100n);
  assert.equal(forkOf(lineage([2, 50n], [3, 80n], [4, 999n]), kept), 80n);
  assert.equal(forkOf(lineage([2, 999n]), kept), 50n);
  assert.equal(forkOf(lineage([1, 999n]), kept), undefined);
});
