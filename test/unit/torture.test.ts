import assert from 'node:assert/strict';
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { repository } from '../../playground/paths.js';
import { FaultSchedule } from '../torture/schedule.js';
import {
  clusters,
  faultKinds,
  kindsWith,
  openers,
  type FaultKind,
  type TortureCluster,
} from '../torture/kinds.js';
import { conflicts, longestStall, lost, sessionViolations } from '../torture/ledger.js';
import { parseOptions } from '../torture/options.js';
import { edited, plants } from '../torture/plants.js';
import type { Acknowledged } from '../torture/records.js';

/**
 * Plans `count` storms. A storm is a group of faults that the torture test injects within 30 s. Some kinds of faults,
 * called openers, can be injected only while the cluster is healthy. Each storm starts with one opener.
 */
function storms(
  seed: number,
  count: number,
  cluster: TortureCluster = 'pacemaker',
): ReturnType<FaultSchedule['next']>[] {
  const schedule = new FaultSchedule(seed, cluster);
  return Array.from({ length: count }, () => schedule.next());
}

function ack(id: number, timeline: number, server: string, sent: number, done = sent + 5): Acknowledged {
  return { kind: 'acknowledged', client: 0, id, sent, done, server, timeline };
}

test('a session with a wrong state, and an insert that ran twice, are violations, but a closed session is none', () => {
  const closed = { kind: 'refused', client: 4, done: 1, message: 'terminating connection' } as const;
  assert.deepEqual(sessionViolations([ack(1, 1, 'a', 0), closed], new Set()), []);
  assert.equal(sessionViolations([{ ...closed, kind: 'wrong' }], new Set()).length, 1);
  assert.match(sessionViolations([], new Set([17])).join(), /\b17\b/);
});

test('the same seed always plans the same faults', () => {
  assert.deepEqual(storms(7, 5), storms(7, 5));
  assert.notDeepEqual(storms(7, 5), storms(8, 5));
});

for (const cluster of clusters) {
  test(`with ${cluster}, one storm for each opener covers every kind of fault, and faults overlap`, () => {
    for (let seed = 1; seed <= 50; seed++) {
      const missingIn = (count: number): readonly FaultKind[] => {
        const faults = storms(seed, count, cluster).flatMap((storm) => [...storm.chain, ...storm.faults]);
        const kinds = new Set(faults.map(({ kind }) => kind));
        return kindsWith(cluster).filter((kind) => !kinds.has(kind));
      };
      const count = kindsWith(cluster).filter((kind) => openers.includes(kind)).length;
      assert.deepEqual(
        missingIn(count),
        [],
        `with seed ${seed}, ${count} storms do not cover every kind of fault`,
      );
      // Three storms contain only three openers, but there are more than three kinds of openers. So this check
      // ignores the openers.
      assert.deepEqual(
        missingIn(3).filter((kind) => !openers.includes(kind)),
        [],
        `with seed ${seed}, three storms do not cover every kind of non-opener fault`,
      );
      const overlaps = storms(seed, 3, cluster).some(({ faults }) =>
        faults.some(({ at, lasts }, index) => faults.slice(index + 1).some((later) => later.at < at + lasts)),
      );
      assert.equal(overlaps, true, `with seed ${seed}, no faults overlap in three storms`);
    }
  });
}

for (const cluster of clusters) {
  test(`with ${cluster}, a chain of failovers comes before the other faults of its storm`, () => {
    const { chain, faults } = new FaultSchedule(1, cluster, 'failover chain').next();
    assert.deepEqual(
      chain.map(({ kind }) => kind),
      ['failover chain', 'power after truncate'],
    );
    assert.deepEqual(
      faults.filter(({ kind }) => openers.includes(kind)),
      [],
    );
    assert.deepEqual(new FaultSchedule(1, cluster, 'move').next().chain, []);
  });
}

test('with --cluster native (pgcm runs PostgreSQL), there is no fencing and no resource agent', () => {
  const options = parseOptions(['--cluster', 'native']);
  assert.ok(typeof options === 'object' && !('soak' in options));
  assert.deepEqual([options.cluster, options.fencing], ['native', false]);
  assert.throws(() => parseOptions(['--cluster', 'native', '--agent', 'stock']), /needs --cluster pacemaker/);
  assert.throws(() => parseOptions(['--cluster', 'other']), /is not one of pacemaker, native/);
});

test('some kinds of faults are specific to one cluster manager', () => {
  assert.deepEqual(
    faultKinds.filter((kind) => !kindsWith('native').includes(kind)),
    ['kill pacemakerd', 'kill corosync', 'stop pacemakerd', 'stop corosync'],
  );
  assert.deepEqual(
    faultKinds.filter((kind) => !kindsWith('pacemaker').includes(kind)),
    ['freeze host', 'changed pages', 'kill relay', 'stop relay'],
  );
});

// A storm skips a fault if there is no suitable host or process to break.
test('a skipped fault is retried in the next storm, at its start if the fault needs a healthy cluster', () => {
  for (let seed = 1; seed <= 50; seed++) {
    const schedule = new FaultSchedule(seed, 'pacemaker');
    schedule.next();
    schedule.again(['kill checkpointer', 'move']);
    const [opener, ...others] = schedule.next().faults.map(({ kind }) => kind);
    assert.equal(opener, 'move');
    assert.ok(others.includes('kill checkpointer'), `with seed ${seed}, the fault was not retried`);
    assert.ok(
      !others.includes('move'),
      `with seed ${seed}, a fault that needs a healthy cluster was retried in the middle of a storm`,
    );
  }
});

test('an acknowledged row that is missing counts as lost', () => {
  const acks = [ack(1, 1, 'a', 0), ack(2, 1, 'a', 10)];
  assert.deepEqual(lost(acks, new Set([1, 2, 3])), []);
  assert.deepEqual(
    lost(acks, new Set([1])).map(({ id }) => id),
    [2],
  );
});

test('a normal failover is not a split brain, even if an acknowledgement arrives late', () => {
  assert.deepEqual(conflicts([ack(1, 1, 'a', 0), ack(2, 2, 'b', 100), ack(3, 3, 'a', 200)]), []);
  assert.deepEqual(conflicts([ack(1, 1, 'a', 0, 150), ack(2, 2, 'b', 100, 105)]), []);
});

test('two primaries on one timeline are a split brain', () => {
  const found = conflicts([ack(1, 2, 'a', 0), ack(2, 2, 'b', 100)]);
  assert.match(found.join(), /a and b acknowledged writes on the same timeline \(2\)/);
});

test('it is a split brain if the old primary still accepts writes after the new primary has taken over', () => {
  const found = conflicts([ack(1, 1, 'a', 0), ack(2, 2, 'b', 100), ack(3, 1, 'a', 300)]);
  assert.match(
    found.join(),
    /b acknowledged a write on timeline 2; 195 ms later, .* sent a write to a, which acknowledged it on timeline 1/,
  );
});

test('the longest stall is the longest time in which no client got an acknowledgement', () => {
  assert.equal(longestStall([ack(1, 1, 'a', 0), ack(2, 1, 'a', 1_000), ack(3, 1, 'a', 100)]), 900);
});

// A planted bug is a deliberate mistake in a copy of the code. The torture test must find it.
test('a planted bug changes exactly one place in the code', () => {
  const edit = { file: 'f', find: 'b', replace: '$&x' };
  assert.equal(edited('abc', edit), 'a$&xc');
  assert.throws(() => edited('ac', edit), /does not contain this text/);
  assert.throws(() => edited('abcb', edit), /contains this text 2 times/);
});

for (const { name, edits } of plants) {
  test(`the planted bug ${name} can still be applied to the current code`, () => {
    assert.doesNotThrow(() =>
      edits.reduce((texts, edit) => {
        const text = texts.get(edit.file) ?? readFileSync(join(repository, edit.file), 'utf8');
        return texts.set(edit.file, edited(text, edit));
      }, new Map<string, string>()),
    );
    for (const { file, replace } of edits)
      for (const [, path = ''] of replace.matchAll(/import\('(\.[^']+)'\)/g))
        assert.ok(existsSync(join(repository, dirname(file), path)), `${file} cannot import ${path}`);
  });
}
