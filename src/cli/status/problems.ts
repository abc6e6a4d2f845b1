import { describeAlike, hostNames, hostsOf } from '../../domain/checks/causes.js';
import type { Finding } from '../../domain/checks/finding.js';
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
        ...consequenceTexts(cause).map((text): Line => ({ text: entry('    Also: ', text), tone: 'faint' })),
      ];
    }),
  ];
}

export const isHostDown = ({ code }: Finding): boolean => code === 'voter-host-down';

/** These say only that one more service is silent. */
const SILENCES: ReadonlySet<string> = new Set([
  'voter-host-down',
  'inspection-unanswered',
  'proxy-vanished',
  'node-proxy-vanished',
]);

/** The silent services of a host that is down share one line, so that the status fits one screen. */
function consequenceTexts({ consequences }: VerdictCause): readonly string[] {
  const down = consequences.flatMap(({ all }) => all).filter(isHostDown);
  const hosts = down.flatMap(hostsOf);
  const others = consequences.filter(
    ({ all }) =>
      !all.every((one) => SILENCES.has(one.code) && hostsOf(one).some((host) => hosts.includes(host))),
  );
  const silence =
    down.length === 1
      ? 'seems down: neither its etcd nor its pgcm answers'
      : 'seem down: neither their etcd nor their pgcm answers';
  return [...(down.length === 0 ? [] : [`${hostNames(down)} ${silence}`]), ...others.map(describeAlike)];
}
