import { describeAlike } from '../../domain/checks/causes.js';
import type { VerdictCause } from '../../domain/checks/verdict.js';
import type { Line } from '../terminal/lines.js';
import { LONGEST_ENTRY, plainUpTo } from '../text/format.js';

export const TONES = { problem: 'bad', unknown: 'doubtful', busy: 'doubtful', well: 'good' } as const;

const TITLES = { problem: 'Wrong', unknown: 'Not known', busy: 'Meanwhile' } as const;

export const eachAlone = (causes: readonly VerdictCause[]): readonly VerdictCause[] =>
  causes
    .flatMap((cause) => [cause, ...cause.consequences].flatMap(({ all }) => all))
    .map((first) => ({ first, all: [first], consequences: [], standing: first.standing }));

/** One paragraph for each standing, except for the notes. */
export const problemLines = (causes: readonly VerdictCause[], where = ''): readonly (readonly Line[])[] =>
  (['problem', 'unknown', 'busy'] as const).map((level) =>
    paragraph(
      { text: TITLES[level] + where, tone: TONES[level] },
      causes.filter(({ standing }) => standing === level),
    ),
  );

/** Each cause on one line, and below it what to do and what follows. Causes that share their advice have it once. */
function paragraph(title: Line, causes: readonly VerdictCause[]): readonly Line[] {
  if (causes.length === 0) return [];
  const entry = (indent: string, text: string): string => indent + plainUpTo(LONGEST_ENTRY, text);
  return [
    title,
    ...causes.flatMap((cause, at): readonly Line[] => {
      const { wayOut } = cause.first;
      const isShared = wayOut === causes[at + 1]?.first.wayOut && cause.consequences.length === 0;
      return [
        { text: entry('  ', describeAlike(cause)) },
        ...(wayOut === '' || isShared
          ? []
          : [{ text: entry('    Next: ', wayOut), tone: 'advice' } as const]),
        ...cause.consequences.map((one): Line => ({
          text: entry('    Also: ', describeAlike(one)),
          tone: 'faint',
        })),
      ];
    }),
  ];
}
