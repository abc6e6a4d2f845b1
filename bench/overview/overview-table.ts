/** Formats the results of `bench overview` as the Markdown table of docs/reference/benchmarks.md. */
import type { Spread } from '../common/measure.js';
import type { MeasuredFigures } from '../peers/peer-run.js';
import { line, seconds } from '../peers/table.js';

/** PostgreSQL alone has no pooler that holds its clients, so its row lacks most figures. */
export interface OverviewRow extends Partial<MeasuredFigures> {
  readonly event: 'switchover' | 'loss';
  readonly title: string;
  /** The sum over all clients and all runs. */
  readonly errors_total?: number;
}

const captions = { switchover: '**a switchover**', loss: '**a power loss**' } as const;
const columns = [
  'runs',
  'longest wait',
  'total wait',
  'second stall',
  'last client after the first',
  'most errors of one client',
  'all errors',
  'lost',
];

export function overviewTable(rows: readonly OverviewRow[]): string[] {
  return [
    line(['', ...columns]),
    line(['---', ...columns.map(() => '---:')]),
    ...Object.entries(captions).flatMap(([event, caption]) => [
      line([caption, ...columns.map(() => '')]),
      ...rows.filter((row) => row.event === event).map(overviewLine),
    ]),
  ];
}

export function overviewLine(row: OverviewRow): string {
  const times = [row.client_wait_ms, row.total_wait_ms, row.second_stall_ms, row.last_client_ms];
  const cells = [
    row.title,
    row.runs,
    ...times.map((time) => time && withRange(time)),
    row.errors_per_client_max,
    row.errors_total,
    row.lost,
  ];
  return line(cells.map((cell) => String(cell ?? '')));
}

function withRange({ min, median, max }: Spread): string {
  return `${seconds(median)} s (${seconds(min)} to ${seconds(max)})`;
}
