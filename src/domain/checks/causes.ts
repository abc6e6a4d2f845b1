import { UNCODED } from '../problems/problem.js';
import { rowOf } from './finding-kinds.js';
import type { Finding } from './finding.js';

export interface PlacedFinding extends Finding {
  readonly isOfProxy?: boolean;
  /** The `hosts`, with the member's name for each one that is certainly the host of a member. */
  readonly machines?: readonly string[];
}

/** One message for findings that differ only in their hosts. */
export interface AlikeFindings<F extends Finding> {
  readonly first: F;
  readonly all: readonly F[];
}

export interface Cause<F extends Finding> extends AlikeFindings<F> {
  readonly consequences: readonly AlikeFindings<F>[];
}

export const hostsOf = ({ hosts, machines = hosts }: PlacedFinding): readonly string[] => machines;

/** Whether both pgcm and etcd are silent on the host of this member or proxy. Its last reports stay for some seconds. */
export function seemsLost(name: string, findings: readonly PlacedFinding[]): boolean {
  const host = findings.find(({ hosts }) => hosts[0] === name)?.machines?.[0] ?? name;
  return ['no-answer', 'etcd-member-down'].every((kind) =>
    findings.some((one) => one.kind === kind && hostsOf(one).includes(host)),
  );
}

/** Puts each finding under its cause, and drops none. The order of the causes stays, except for `no-sync-standby`. */
export function causesOf<F extends Finding>(findings: readonly F[]): readonly Cause<F>[] {
  const kinds = new Set(findings.flatMap(({ kind }) => rowOf(kind).follows ?? []));
  const possible = findings.filter(({ kind, weight }) => kinds.has(kind) && weight !== 'notice');
  const rootOf = (one: F): F => {
    const causes = possible.filter(({ kind }) => rowOf(one.kind).follows?.includes(kind));
    const ofHosts = hostsOf(one).map((host) => causes.find((cause) => hostsOf(cause).includes(host)));
    const cause =
      causes.find(({ hosts }) => hosts.length === 0) ??
      (ofHosts.includes(undefined) ? undefined : ofHosts[0]);
    return cause === undefined ? one : rootOf(cause);
  };
  const roots = new Map(findings.map((one) => [one, rootOf(one)]));
  const following = findings.filter((one) => roots.get(one) !== one);
  const causes = alike(findings.filter((one) => roots.get(one) === one)).map((cause) => ({
    ...cause,
    consequences: alike(following.filter((one) => cause.all.includes(roots.get(one) ?? one))),
  }));
  return withStandbysFirst(causes);
}

const UNUSABLE_STANDBY: readonly string[] = ['member-down', 'unfit', 'replay-blocked'];

/** `no-sync-standby` only sums up what is wrong with the standbys, so it comes after that. */
function withStandbysFirst<F extends Finding>(causes: readonly Cause<F>[]): readonly Cause<F>[] {
  const explains = ({ first, consequences }: Cause<F>): boolean =>
    [first, ...consequences.map((one) => one.first)].some(
      ({ kind, weight }) => weight !== 'notice' && UNUSABLE_STANDBY.includes(kind),
    );
  const end = causes.map(explains).lastIndexOf(true) + 1;
  const sums = causes.slice(0, end).filter(({ first }) => first.kind === 'no-sync-standby');
  return [...causes.slice(0, end).filter((one) => !sums.includes(one)), ...sums, ...causes.slice(end)];
}

/** The code of a problem, its program, and the codes of the problems in its values. A sentence of 0.6.0 is like no other. */
function codesOf(value: unknown): string {
  const { code, text, values } = (value ?? {}) as Partial<Finding>;
  if (code === undefined || values === undefined) return typeof value === 'boolean' ? String(value) : '';
  const parts = Object.entries(values).map(([name, one]) =>
    name === 'program' ? String(one) : codesOf(one),
  );
  return code === UNCODED ? `${text}` : `${code}(${parts.join()})`;
}

function alike<F extends Finding>(findings: readonly F[]): readonly AlikeFindings<F>[] {
  const groups = new Map<string, { first: F; all: F[] }>();
  for (const one of findings) {
    let key = `${one.kind} ${codesOf(one)} ${one.circumstance?.code}`;
    // Two findings on one host have two causes.
    while (groups.get(key)?.all.some(({ subject }) => subject === one.subject) === true) key += '+';
    const group = groups.get(key) ?? { first: one, all: [] };
    group.all.push(one);
    groups.set(key, group);
  }
  return [...groups.values()];
}

const MOST_NAMES = 5;

export function hostNames(findings: readonly Finding[]): string {
  const subjects = [...new Set(findings.map(({ subject }) => subject))].filter(Boolean);
  const more = subjects.length - MOST_NAMES;
  return subjects.slice(0, MOST_NAMES).join(', ') + (more > 0 ? ` and ${more} more` : '');
}

/** The message, with the affected hosts. */
export function describeAlike({ first, all }: AlikeFindings<Finding>): string {
  const same = hostNames(all.filter(({ text }) => text === first.text));
  const similar = hostNames(all.filter(({ text }) => text !== first.text));
  return `${same && `${same}: `}${first.text}${similar && `. Likewise: ${similar}`}`;
}
