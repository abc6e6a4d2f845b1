/** Groups the items whose keys have the same JSON, in the order of their first items. */
export function groupsOf<T>(
  all: readonly T[],
  keyOf: (one: T) => unknown,
): readonly (readonly [T, ...T[]])[] {
  const groups = new Map<string, [T, ...T[]]>();
  for (const one of all) {
    const key = JSON.stringify([keyOf(one)]);
    if (groups.get(key)?.push(one) === undefined) groups.set(key, [one]);
  }
  return [...groups.values()];
}
