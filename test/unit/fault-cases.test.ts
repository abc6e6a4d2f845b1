import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { describe, it } from 'node:test';
import { fileURLToPath } from 'node:url';
import { switchoverSteps } from '../../src/operations/switchover/switchover.js';
import { allCases, signals, stepNames, subset, victims } from '../faults/cases.js';
import { expectationOf, primaryAfter } from '../faults/expectations.js';

/** In each fault case, `npm run test:faults` kills or freezes one process (the victim) in one step of a switchover. */
describe('the fault cases', () => {
  it('contain every step of a switchover, in the right order', () => {
    assert.deepEqual(
      switchoverSteps.map(({ name }) => name),
      stepNames,
    );
  });

  it('contain each combination of victim, signal and step exactly once', () => {
    assert.equal(allCases.length, victims.length * signals.length * stepNames.length);
    assert.equal(new Set(allCases.map(({ name }) => name)).size, allCases.length);
  });

  it('allow only documented exit statuses of pgcm failover', () => {
    for (const one of allCases) {
      const { statuses } = expectationOf(one);
      assert.ok(statuses.length > 0, `the case "${one.name}" must allow at least one exit status`);
      for (const status of statuses)
        assert.ok(
          [0, 3, 4, 5, 6, 'killed'].includes(status),
          `${one.name}: the exit status ${status} is not documented`,
        );
      assert.equal(
        statuses.includes('killed'),
        one.victim === 'command' && one.signal === 'SIGKILL',
        `${one.name}: the status "killed" must be allowed if and only if pgcm failover gets SIGKILL`,
      );
    }
  });

  it('send both SIGKILL and SIGSTOP to every victim, and cover every step, even with --subset', () => {
    for (const victim of victims) {
      for (const signal of signals) {
        const found = subset.some((one) => one.victim === victim && one.signal === signal);
        assert.ok(found, `no case of the subset sends ${signal} to ${victim}`);
      }
    }
    for (const step of stepNames)
      assert.ok(
        subset.some((one) => one.step === step),
        `no case of the subset covers the step ${step}`,
      );
  });

  it('derive the expected primary from the exit status of pgcm failover', () => {
    assert.equal(primaryAfter(0, 'pause'), 'target');
    assert.equal(primaryAfter(4, 'pause'), 'old');
    assert.equal(primaryAfter('killed', 'pause'), 'old');
    assert.equal(primaryAfter('killed', 'migrate'), 'target');
    assert.equal(primaryAfter(5, 'migrate'), 'either');
  });
});

describe('npm run test:faults', () => {
  it('prints a one-line error and exits with status 2 if its argument is an invalid regular expression', () => {
    const program = fileURLToPath(new URL('../faults/main.js', import.meta.url));
    const { status, stderr } = spawnSync(process.execPath, [program, '--list', '('], { encoding: 'utf8' });
    assert.match(stderr, /^test:faults: '\(' is not a valid pattern: .*\n$/);
    assert.equal(status, 2);
  });
});
