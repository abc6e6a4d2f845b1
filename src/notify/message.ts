import { causesOf, describeAlike } from '../domain/checks/causes.js';
import type { OpenProblem } from '../domain/checks/notifications.js';
import {
  byUrgency,
  labelledAnswers,
  type ClusterVerdict,
  type JudgedFinding,
} from '../domain/checks/verdict.js';
import { concealed } from '../web/conceal.js';
import { bodyFor } from './chats.js';
import { keyOf } from './episodes.js';

export type Notification =
  | { readonly event: 'test' | 'failover' | 'loss' | 'resumed'; readonly text: string }
  | {
      readonly event: 'problem';
      readonly findings: readonly JudgedFinding[];
      readonly verdict?: ClusterVerdict | undefined;
    }
  | { readonly event: 'resolved'; readonly findings: readonly OpenProblem[]; readonly left: number };

export interface MessageOrigin {
  readonly host: string;
  /** Empty if the cluster has no name. */
  readonly cluster: string;
}

const MOST_CAUSES = 5;
const LONGEST_LINE = 400;

type ToldFinding = OpenProblem & Partial<Omit<JudgedFinding, 'kind'>>;

const findingsOf = (news: Notification): readonly ToldFinding[] => ('findings' in news ? news.findings : []);

function severityOf(news: Notification): string {
  if (news.event === 'failover' || findingsOf(news).some(({ severity }) => severity === 'critical'))
    return 'critical';
  return news.event === 'problem' || news.event === 'loss' ? 'warning' : 'info';
}

/** The JSON for the webhook at `url`. */
export function messageOf(news: Notification, origin: MessageOrigin, url: string): string {
  const findings = findingsOf(news).map(({ kind, subject, text, wayOut }) => ({
    kind,
    subject: concealed(subject),
    text: text && concealed(text),
    way_out: wayOut && concealed(wayOut),
  }));
  return jsonOf(news, origin, url, { lines: linesOf(news, severityOf(news)), findings });
}

/** Replaces a message that the receiver refuses. Like the test that it has taken, this has nothing from the findings. */
export function substituteOf(news: Notification, origin: MessageOrigin, url: string): string {
  const text = `This receiver has refused the details of a message (${news.event}, ${severityOf(news)}). Run: pgcm status`;
  return jsonOf(news, origin, url, { lines: [text], findings: [] });
}

function jsonOf(
  news: Notification,
  { host, cluster }: MessageOrigin,
  url: string,
  { lines, findings }: { readonly lines: readonly string[]; readonly findings: readonly object[] },
): string {
  const [title = '', ...rest] = lines;
  const shown = [`pgcm${cluster && ` ${cluster}`} on ${host}: ${title}`, ...rest].map(shortLine);
  const at = new Date().toISOString();
  return JSON.stringify(
    bodyFor(url, shown, { event: news.event, severity: severityOf(news), cluster, host, at, findings }),
  );
}

function linesOf(news: Notification, severity: string): readonly string[] {
  if (news.event === 'loss')
    return ['A move of the primary may have lost data. Run: pgcm history', ...news.text.split('; ')];
  if ('text' in news) return [news.text];
  if (news.event === 'resolved') {
    const names = news.findings.map(({ kind, subject }) => `${kind}${subject && ` (${subject})`}`);
    return [
      `Resolved: ${names.join(', ')}`,
      news.left === 0 ? 'No reported problem is left.' : 'Other problems remain. Run: pgcm status',
    ];
  }
  const causes = causesOf(byUrgency(news.findings));
  return [
    `Problem (${severity}): ${[...new Set(causes.map(({ first }) => first.kind))].join(', ')}`,
    ...(news.verdict ? verdictLines(news.verdict, news.findings) : []),
    ...causes
      .slice(0, MOST_CAUSES)
      .flatMap((cause) => [
        describeAlike(cause),
        `Next: ${cause.first.wayOut || 'run: pgcm status'}`,
        ...cause.consequences.slice(0, MOST_CAUSES).map((one) => `Also: ${describeAlike(one)}`),
      ]),
  ];
}

/** A headline about an older problem is left out, because the receiver may have refused its words. */
function verdictLines(verdict: ClusterVerdict, told: readonly JudgedFinding[]): readonly string[] {
  const isNews = told.some((one) => verdict.causes[0]?.all.some((cause) => keyOf(cause) === keyOf(one)));
  const answers = labelledAnswers(verdict).map(([label, { text }]) => `${label}: ${text}`);
  return isNews ? [verdict.headline.text, ...answers] : answers;
}

/** Cuts between characters, because half of one is invalid JSON for some receivers. */
function shortLine(text: string): string {
  const characters = Array.from(concealed(text));
  return characters.slice(0, LONGEST_LINE).join('') + (characters.length > LONGEST_LINE ? '...' : '');
}
