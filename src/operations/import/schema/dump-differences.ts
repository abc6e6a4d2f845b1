import { createHash } from 'node:crypto';
import { type DumpEntry, keyOf } from './dump.js';

/** A place in which two dumps differ. An entry can have several. */
export interface DumpDifference {
  readonly name: string;
  /** Changes if that place changes on either side. It reveals no text, which may have a password. */
  readonly id: string;
}

/** pg_dump names operators without their arguments, so that several can have one name. */
function linesByName(entries: readonly DumpEntry[]): ReadonlyMap<string, readonly string[]> {
  const texts = new Map<string, readonly string[]>();
  for (const entry of entries) texts.set(keyOf(entry), [...(texts.get(keyOf(entry)) ?? []), entry.sql]);
  return new Map([...texts].map(([name, all]) => [name, all.toSorted().join('\n').split('\n')]));
}

/**
 * Compares line by line where it can. So a check that a restore prints differently stays the same difference when its
 * table gets another column or check on both sides.
 */
export function dumpDifferences(
  source: readonly DumpEntry[],
  cluster: readonly DumpEntry[],
): readonly DumpDifference[] {
  const [theirs, ours] = [linesByName(source), linesByName(cluster)];
  return [...new Set([...theirs.keys(), ...ours.keys()])].flatMap((name) => {
    const [one, other] = [theirs.get(name) ?? [], ours.get(name) ?? []];
    const pairs =
      one.length === other.length
        ? one.map((line, at) => [line, other[at] ?? ''])
        : [[one.join('\n'), other.join('\n')]];
    return pairs
      .filter(([left, right]) => left !== right)
      .map((pair) => JSON.stringify([name, ...pair.map((text) => text.replace(/,$/, ''))]))
      .map((text) => ({ name, id: createHash('sha256').update(text).digest('hex') }));
  });
}
