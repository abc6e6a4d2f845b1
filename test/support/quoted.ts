import { ForeignText, type Problem } from '../../src/domain/problems/problem.js';

/** The words of another program that a problem has among its values. */
export const quotedIn = (problem: Problem | undefined): string | undefined =>
  Object.values(problem?.values ?? {}).find((value) => value instanceof ForeignText)?.text;
