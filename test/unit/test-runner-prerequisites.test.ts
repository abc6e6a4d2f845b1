import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { pathToFileURL } from 'node:url';
import { noResult } from '../../scripts/test/runner/results.js';
import type { Wanted } from '../../scripts/test/runner/selection.js';
import { summary, type LeftOut } from '../../scripts/test/runner/summary.js';
import { packageFile } from '../../src/util/files/package-root.js';

interface Machine {
  readonly isRoot: () => boolean;
  readonly linuxProblems: () => readonly string[];
  readonly playgroundProblems: () => readonly string[];
  readonly trySudo: () => readonly string[];
}

interface Choice {
  readonly parts: readonly string[];
  readonly leftOut: readonly LeftOut[];
  readonly usesSudo: boolean;
}

const load = (name: string): Promise<unknown> =>
  import(pathToFileURL(packageFile('scripts/test', name)).href);
const { parseTestArguments } = (await load('arguments.mjs')) as {
  parseTestArguments: (args: readonly string[]) => Wanted;
};
const { chooseParts } = (await load('prerequisites.mjs')) as {
  chooseParts: (wanted: Wanted, machine: Machine, environment: NodeJS.ProcessEnv) => Choice;
};

const debian: Machine = {
  isRoot: () => false,
  linuxProblems: () => [],
  playgroundProblems: () => [],
  trySudo: () => assert.fail('sudo was used'),
};
const withoutSudo: Machine = { ...debian, trySudo: () => ['No sudo.'] };
const fedora: Machine = { ...debian, playgroundProblems: () => ['No Debian.'] };
const mac: Machine = { ...fedora, linuxProblems: () => ['No Linux.'] };
const portable = ['lint', 'unit', 'model', 'simulation'];

function choose(machine: Machine, args: readonly string[] = [], environment: NodeJS.ProcessEnv = {}): Choice {
  return chooseParts(parseTestArguments(args), machine, environment);
}

describe('npm test', () => {
  it('leaves nothing out on Debian, as root or with sudo', () => {
    const parts = ['lint', 'unit', 'linux', 'model', 'simulation', 'contract', 'acceptance'];
    assert.deepEqual(choose({ ...debian, isRoot: () => true }), { parts, leftOut: [], usesSudo: false });
    assert.deepEqual(choose({ ...debian, trySudo: () => [] }), { parts, leftOut: [], usesSudo: true });
  });

  it('runs what needs only Node.js on any system, without sudo', () => {
    for (const args of [[], ['changed']]) assert.deepEqual(choose(mac, args).parts, portable);
    assert.deepEqual(choose(mac, portable, { CI: 'true' }), {
      parts: portable,
      leftOut: [],
      usesSudo: false,
    });
  });

  it('passes without root, and ends with what it has left out and why', () => {
    const { leftOut, usesSudo } = choose(withoutSudo, [], { CI: 'false' });
    const rows = [{ id: 'a', stage: 'unit', result: { ...noResult, passed: 1 }, isEarlier: false }];
    const { text, isPassed } = summary(rows, {
      ms: 0,
      allowsSkipped: false,
      stoppedBy: undefined,
      pattern: undefined,
      leftOut,
    });
    assert.match(text, /Left out on this machine: contract, acceptance\.\n {2}No sudo\.\n.*\n1 passed.*\n$/);
    assert.deepEqual({ isPassed, usesSudo }, { isPassed: true, usesSudo: false });
  });

  it('fails instead in CI, in the gate, and for a part that was asked for', () => {
    for (const machine of [withoutSudo, fedora, mac]) {
      assert.throws(() => choose(machine, [], { CI: 'true' }), /cannot run here[^]*CI is set/);
      for (const word of ['gate', 'all', 'integrations', 'contract'])
        assert.throws(() => choose(machine, [word]), /cannot run here[^]*need only Node.js/);
    }
  });

  it('lists every part on any system', () => {
    assert.deepEqual(choose(mac, ['gate', '--list']).parts, parseTestArguments(['gate']).parts);
  });
});
