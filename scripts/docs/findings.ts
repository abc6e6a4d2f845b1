import { findingKinds, rowOf, type KindRow } from '../../src/domain/checks/finding-kinds.js';

const columns: readonly ((row: KindRow) => string | undefined)[] = [
  ({ status }) => (status === 'needed' ? 'problem if needed' : status),
  ({ switchover }) => (switchover === 'target' ? 'overridable for the target' : switchover),
  ({ alert }) => (typeof alert === 'object' ? `none: ${alert.none}` : alert),
];

/**
 * Fills in the weights and alerts in docs/reference/findings.md. The first and the last cell of a row are written by hand.
 * @throws Error unless the page has exactly the kinds of the table
 */
export function withFindingWeights(document: string): string {
  const missing = new Set(Object.keys(findingKinds));
  const page = document.replaceAll(/^\| (`.*) \|$/gm, (_, row: string) => {
    const [first = '', ...rest] = row.split(' | ');
    const kinds = first.replaceAll('`', '').split(', ');
    for (const kind of kinds) {
      if (!(kind in findingKinds)) throw new Error(`findings.md has the unknown kind ${kind}`);
      missing.delete(kind);
    }
    const cells = columns.map((column) => {
      const values = kinds.map((kind) => column(rowOf(kind)) ?? '-');
      return new Set(values).size === 1 ? values[0] : values.join(', ');
    });
    return `| ${[first, ...cells, rest.at(-1)].join(' | ')} |`;
  });
  if (missing.size > 0) throw new Error(`findings.md needs a row for: ${[...missing].join(', ')}`);
  return page;
}
