/** Formats the results of `bench commands` as a Markdown table. */
import { groupedTable, seconds, withRange, type Cells } from '../peers/table.js';
import type { CommandFigures } from './commands.js';
import { commandNames, type ManagerName } from './managers.js';

/** A contender that was not measured, or lacks a command, has an empty cell. */
export function commandTable(figures: readonly CommandFigures[], against: string): string[] {
  const groups = [...Map.groupBy(figures, ({ size }) => size)].map(([size, ofSize]) => ({
    caption: `${size} cluster`,
    rows: rowsOf((name) => ofSize.find(({ manager }) => manager === name)),
  }));
  return groupedTable(['pgcm', against, 'ratio', 'patronictl'], groups);
}

function rowsOf(figuresOf: (manager: ManagerName) => CommandFigures | undefined): readonly Cells[] {
  const all = [figuresOf('pgcm'), figuresOf('against'), figuresOf('patroni')];
  const times = commandNames.map((name): Cells => {
    const [own, other, peer] = all.map((one) => one?.commands_ms[name]);
    const [first, second, third] = [own, other, peer].map((one) => one && withRange(one, seconds, ' s'));
    return [`\`${name}\``, first, second, ratioOf(own?.median, other?.median), third];
  });
  const [own, other] = all.map((one) => one?.logins_per_second);
  if (own === undefined && other === undefined) return times;
  return [
    ...times,
    ['logins a second at the idle primary', own?.toFixed(2), other?.toFixed(2), ratioOf(own, other), ''],
  ];
}

const ratioOf = (own: number | undefined, other: number | undefined): string | undefined =>
  own === undefined || other === undefined ? undefined : (own / other).toFixed(2);
