import { rowOf } from './finding-kinds.js';
import type { Finding } from './finding.js';

/** One message for findings that differ only in their hosts. */
export interface AlikeFindings<F extends Finding> {
  readonly first: F;
  readonly all: readonly F[];
}

export interface Cause<F extends Finding> extends AlikeFindings<F> {
  readonly consequences: readonly AlikeFindings<F>[];
}

/** A proxy is named after its host, perhaps with the domain. */
export function hostsOf({ subject }: Pick<Finding, 'subject'>): readonly string[] {
  const names = subject === '' ? [] : subject.replace(/^prox(?:y|ies) /, '').split(', ');
  return names.map((name) => name.replace(/\.\D.*/, ''));
}

/** Whether both pgcm and etcd are silent on the host of this member or proxy. Its last reports stay for some seconds. */
export function seemsLost(subject: string, findings: readonly Finding[]): boolean {
  const [host = ''] = hostsOf({ subject });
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
      causes.find(({ subject }) => subject === '') ?? (ofHosts.includes(undefined) ? undefined : ofHosts[0]);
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

function alike<F extends Finding>(findings: readonly F[]): readonly AlikeFindings<F>[] {
  const hosts = new Set(findings.flatMap(hostsOf));
  const groups = new Map<string, { first: F; all: F[] }>();
  for (const one of findings) {
    const words = one.text.replaceAll(/[\w.-]+/g, (word) =>
      hosts.has(word) || /\d/.test(word) ? '#' : word,
    );
    let key = `${one.kind} ${words.replaceAll(', #', '')}`;
    // Two findings on one host have two causes.
    if (groups.get(key)?.all.some(({ subject }) => subject === one.subject) === true) key += one.text;
    const group = groups.get(key) ?? { first: one, all: [] };
    group.all.push(one);
    groups.set(key, group);
  }
  return [...groups.values()];
}

const MOST_NAMES = 5;

/** The message, with the affected hosts. */
export function describeAlike({ first, all }: AlikeFindings<Finding>): string {
  const names = (some: readonly Finding[]): string => {
    const subjects = [...new Set(some.map(({ subject }) => subject))].filter(Boolean);
    const more = subjects.length - MOST_NAMES;
    return subjects.slice(0, MOST_NAMES).join(', ') + (more > 0 ? ` and ${more} more` : '');
  };
  const same = names(all.filter(({ text }) => text === first.text));
  const similar = names(all.filter(({ text }) => text !== first.text));
  return `${same && `${same}: `}${first.text}${similar && `. Likewise: ${similar}`}`;
}
