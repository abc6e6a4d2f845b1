type Values = Readonly<Record<string, readonly (string | number)[]>>;

export type Combination<V extends Values> = { readonly [K in keyof V]: V[K][number] };

export function combinations<V extends Values>(values: V): readonly Combination<V>[] {
  return Object.entries(values).reduce<readonly object[]>(
    (rows, [key, choices]) => rows.flatMap((row) => choices.map((choice) => ({ ...row, [key]: choice }))),
    [{}],
  ) as readonly Combination<V>[];
}

function pairsOf(row: object): readonly string[] {
  const cells = Object.entries(row).map((cell) => cell.join('='));
  return cells.flatMap((one, index) => cells.slice(index + 1).map((other) => `${one} ${other}`));
}

/**
 * Adds candidates to `given`, until each pair of values that occurs in a candidate is covered. Of those that add most
 * pairs, it takes the one whose pairs are rarest so far, so that no value fills the rest of the table.
 */
export function coverPairs<R extends object>(candidates: readonly R[], given: readonly R[]): readonly R[] {
  const table: R[] = [];
  const uses = new Map<string, number>();
  const add = (row: R): void => {
    table.push(row);
    for (const pair of pairsOf(row)) uses.set(pair, (uses.get(pair) ?? 0) + 1);
  };
  given.forEach(add);
  const choices = candidates.map((row) => ({ row, pairs: pairsOf(row) }));
  for (;;) {
    const [best] = choices
      .map(({ row, pairs }) => ({
        row,
        gain: pairs.filter((pair) => !uses.has(pair)).length,
        repeats: pairs.reduce((sum, pair) => sum + (uses.get(pair) ?? 0), 0),
      }))
      .sort((a, b) => b.gain - a.gain || a.repeats - b.repeats);
    if (best === undefined || best.gain === 0) return table;
    add(best.row);
  }
}
