import assert from 'node:assert/strict';
import { inspect, isDeepStrictEqual } from 'node:util';
import type { SwitchoverReport } from '../../src/domain/cluster/switchover.js';
import { runSwitchover } from '../../src/operations/switchover/switchover.js';
import type { FakeCluster } from './switchover.js';
import { ForeignText, plainValues, type Problem } from '../../src/domain/problems/problem.js';
import { Statement } from '../../src/domain/checks/statements.js';

export const never = new AbortController().signal;

export const sigint = { name: 'SIGINT', status: 130 };

export function run(
  cluster: FakeCluster,
  context = cluster.context(),
  signal = never,
): Promise<SwitchoverReport> {
  return runSwitchover(context, { signal, of: () => sigint });
}

/** The errors of the steps that have failed. */
export const errorsOf = ({ steps }: SwitchoverReport): string =>
  steps.flatMap(({ name, error }) => (error === '' ? [] : `${name}: ${error}`)).join('; ');

/** The code, the hosts and the values of a problem. A value that is a text of another program appears as that text. */
export function dataOf({ code, hosts, values }: Problem): Record<string, unknown> {
  const quoted = Object.entries(values).filter(
    ([, one]) => one instanceof ForeignText || one instanceof Statement,
  );
  const texts = quoted.map(([name, one]) => [name, (one as ForeignText).text] as const);
  return { code, hosts, ...plainValues(values), ...Object.fromEntries(texts) };
}

/** Asserts that one of these problems has all that is `expected`. See `dataOf`. */
export function assertHas(problems: readonly Problem[], expected: Readonly<Record<string, unknown>>): void {
  const all = problems.map(dataOf);
  const fits = (found: Record<string, unknown>): boolean =>
    Object.entries(expected).every(([name, value]) =>
      value instanceof RegExp ? value.test(String(found[name])) : isDeepStrictEqual(found[name], value),
    );
  assert.ok(all.some(fits), `${inspect(expected)} is not among ${inspect(all)}`);
}

export function assertRefused(
  { findings, refusedBy }: SwitchoverReport,
  expected: Readonly<Record<string, unknown>>,
): void {
  assertHas(
    findings.filter((_, index) => refusedBy?.includes(index)),
    expected,
  );
}

/** Returns what a switchover has left behind: paused PgBouncers, its request to move the primary, and its lock. */
export function leftovers(cluster: FakeCluster): unknown {
  return { paused: [...cluster.paused], constraint: cluster.constraint, locked: cluster.locked };
}

export const nothing = { paused: [], constraint: false, locked: false };

/**
 * Returns the kinds of actions that the switchover took, in order. Consecutive actions of the same kind are merged:
 * `pause pg01` and `pause pg02` become one `pause`. The read-only calls `probe` and `inspect` are left out.
 */
export function order(cluster: FakeCluster): readonly string[] {
  const kinds = cluster.deeds
    .map((deed) => deed.split(' ')[0] ?? '')
    .filter((kind) => kind !== 'probe' && kind !== 'inspect');
  return kinds.filter((kind, index) => kind !== kinds[index - 1]);
}
