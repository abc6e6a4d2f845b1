import type { Line, Tone } from '../terminal/lines.js';
import { LONGEST_ENTRY, plainUpTo } from '../text/format.js';
import type { Finding } from '../../domain/checks/finding.js';

type Entry = Omit<Finding, 'weight'>;

/** Without --verbose, this many proxies may report the same kind of problem. A site can have thousands. */
const MOST_PROXIES = 3;

/** Each problem on one line, and below it what to do. Problems that share their advice have it once. */
export function problemLines(
  { title, tone }: { readonly title: string; readonly tone: Tone },
  problems: readonly Entry[],
  verbose: boolean,
): readonly Line[] {
  if (problems.length === 0) return [];
  const { shown, hidden } = verbose ? { shown: problems, hidden: 0 } : fewProxies(problems);
  const entry = (indent: string, text: string): string => indent + plainUpTo(LONGEST_ENTRY, text);
  return [
    { text: title, tone },
    ...shown.flatMap(({ subject, text, wayOut }, at): readonly Line[] => [
      { text: entry('  ', subject === '' ? text : `${subject}: ${text}`) },
      ...(wayOut === '' || wayOut === shown[at + 1]?.wayOut
        ? []
        : [{ text: entry('    Next: ', wayOut), tone: 'advice' } as const]),
    ]),
    ...(hidden === 0 ? [] : [{ text: `  and ${hidden} more like these: pgcm status --verbose` }]),
  ];
}

function fewProxies(problems: readonly Entry[]): {
  readonly shown: readonly Entry[];
  readonly hidden: number;
} {
  const seen = new Map<string, number>();
  const shown = problems.filter(({ kind, subject }) => {
    if (!subject.startsWith('proxy ')) return true;
    const count = (seen.get(kind) ?? 0) + 1;
    seen.set(kind, count);
    return count <= MOST_PROXIES;
  });
  return { shown, hidden: problems.length - shown.length };
}
