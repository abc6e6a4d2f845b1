import assert from 'node:assert/strict';
import { ForeignText, type Problem, type ProblemValues } from '../../src/domain/problems/problem.js';

/** The code, the hosts, and some of the values. A nested object, too, needs to list only some of its fields. */
export type Expected = readonly [code: string, hosts: readonly string[], values?: ProblemValues];

function partOf(actual: unknown, expected: unknown): unknown {
  if (typeof actual !== 'object' || actual === null || typeof expected !== 'object' || expected === null)
    return actual;
  if (expected instanceof ForeignText) return actual;
  const part = (key: string | number): unknown =>
    partOf(Reflect.get(actual, key), Reflect.get(expected, key));
  return Array.isArray(actual)
    ? actual.map((_, at) => part(at))
    : Object.fromEntries(Object.keys(expected).map((key) => [key, part(key)]));
}

/** Asserts that these are exactly the problems, in this order. */
export function assertFound(all: readonly Problem[], ...expected: readonly Expected[]): void {
  assert.deepEqual(
    all.map(({ code, hosts, values }, at) => [code, hosts, partOf(values, expected[at]?.[2] ?? {})]),
    expected.map(([code, hosts, values = {}]) => [code, hosts, values]),
  );
}
