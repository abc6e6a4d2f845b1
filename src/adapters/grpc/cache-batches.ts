import type { CachedRelation } from '../../domain/cluster/preparation.js';

/** The server accepts requests of 16 kB. The other two are the most bytes that protobuf needs. */
const BYTES = { batch: 15_000, relation: 24, part: 5 } as const;
const PARTS_AT_ONCE = 500;

/** Splits the list into requests that a member accepts. An empty list makes one request. */
export function cacheBatches(cached: readonly CachedRelation[]): readonly (readonly CachedRelation[])[] {
  const batches: CachedRelation[][] = [[]];
  let used = 0;
  for (const relation of cached) {
    for (let at = 0; at < relation.parts.length; at += PARTS_AT_ONCE) {
      const parts = relation.parts.slice(at, at + PARTS_AT_ONCE);
      const size = BYTES.relation + BYTES.part * parts.length;
      if (used + size > BYTES.batch) {
        batches.push([]);
        used = 0;
      }
      batches.at(-1)?.push({ ...relation, parts });
      used += size;
    }
  }
  return batches;
}
