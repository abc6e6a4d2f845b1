import { describeAlike, type Cause } from '../../domain/checks/causes.js';
import type { Finding } from '../../domain/checks/finding.js';
import { cut, type Line, type Tone } from '../terminal/lines.js';
import { LONGEST_ENTRY, plainUpTo } from '../text/format.js';

const CONSEQUENCE_WIDTH = 100;

export const eachAlone = <F extends Finding>(findings: readonly F[]): readonly Cause<F>[] =>
  findings.map((first) => ({ first, all: [first], consequences: [] }));

/** Each cause on one line, and below it what to do and what follows. Causes that share their advice have it once. */
export function problemLines(
  { title, tone }: { readonly title: string; readonly tone: Tone },
  causes: readonly Cause<Finding>[],
): readonly Line[] {
  if (causes.length === 0) return [];
  const entry = (indent: string, text: string): string => indent + plainUpTo(LONGEST_ENTRY, text);
  return [
    { text: title, tone },
    ...causes.flatMap((cause, at): readonly Line[] => {
      const { wayOut } = cause.first;
      const isShared = wayOut === causes[at + 1]?.first.wayOut && cause.consequences.length === 0;
      return [
        { text: entry('  ', describeAlike(cause)) },
        ...(wayOut === '' || isShared
          ? []
          : [{ text: entry('    Next: ', wayOut), tone: 'advice' } as const]),
        ...cause.consequences.map((one) =>
          cut({ text: entry('    Also: ', describeAlike(one)), tone: 'faint' }, CONSEQUENCE_WIDTH),
        ),
      ];
    }),
  ];
}
