import { weighed, type Finding } from '../checks/finding.js';
import type { FindingKind } from '../checks/finding-kinds.js';
import type { Problem, ProblemValues } from './problem.js';
import { word, type Wording } from './word.js';

/**
 * The catalogue words every problem, and chooses its advice from its values. Its sections are the files in the
 * directories below this one, and `wording.ts` of each cluster manager. A code is unique across all of them.
 */

type Entries = Readonly<Record<string, Wording<never>>>;
type Kinds = Readonly<Partial<Record<FindingKind, Entries>>>;

type EntryOf<K extends Kinds, Code> = { [Kind in keyof K]: K[Kind][Code & keyof K[Kind]] }[keyof K];
type Flat<K extends Kinds> = { [Code in { [Kind in keyof K]: keyof K[Kind] }[keyof K]]: EntryOf<K, Code> };
type ValuesOf<Entry> = Entry extends () => unknown
  ? undefined
  : Entry extends Wording<infer Values>
    ? Values
    : never;

/** One host or several. `[]` is the whole cluster. */
export type About = string | readonly string[];

export interface CatalogueSection<E, Made> {
  <Code extends keyof E & string>(
    code: Code,
    about: About,
    ...values: ValuesOf<E[Code]> extends undefined ? [] : [ValuesOf<E[Code]>]
  ): Made;
  /** Whether the problem has this code. Its values may have come from another process, which sends only some. */
  is<Code extends keyof E & string>(
    problem: Problem | undefined,
    code: Code,
  ): problem is Problem<Code, ProblemValues & Partial<ValuesOf<E[Code]>>>;
  readonly codes: readonly string[];
}

export const problems = <E extends Entries>(entries: E): CatalogueSection<E, Problem> =>
  section(entries, (problem) => problem);

/** A section with the findings of the checks, by their kind. */
export function findings<K extends Kinds>(kinds: K): CatalogueSection<Flat<K>, Finding> {
  const all = Object.entries<Entries>(kinds).flatMap(([kind, entries]) =>
    Object.entries(entries).map(([code, wording]) => ({ kind: kind as FindingKind, code, wording })),
  );
  const kindOf = new Map(all.map(({ code, kind }) => [code, kind]));
  const entries = Object.fromEntries(all.map(({ code, wording }) => [code, wording]));
  return section(entries, (problem) => weighed(problem, kindOf.get(problem.code) as FindingKind));
}

function section<E, Made>(entries: Entries, finish: (problem: Problem) => Made): CatalogueSection<E, Made> {
  const make = (code: string, about: About, values: ProblemValues = {}): Made => {
    const hosts = [about].flat().filter((host) => host !== '');
    const wording = entries[code] as Wording<unknown>;
    const [text, wayOut = ''] = word(code, wording, values, hosts);
    const [publicText] = word(code, wording, withPublicTexts(values), hosts);
    return finish({ code, hosts, values, text, wayOut, ...(publicText !== text && { publicText }) });
  };
  const is = (problem: Problem | undefined, code: string): boolean => problem?.code === code;
  return Object.assign(make, { is, codes: Object.keys(entries) }) as unknown as CatalogueSection<E, Made>;
}

/** Replaces the text of each `ForeignText`, and of each problem that quotes one. */
function withPublicTexts(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(withPublicTexts);
  if (typeof value !== 'object' || value === null) return value;
  if ('publicText' in value) return { ...value, text: value.publicText };
  if (Object.getPrototypeOf(value) !== Object.prototype) return value;
  return Object.fromEntries(Object.entries(value).map(([name, one]) => [name, withPublicTexts(one)]));
}
