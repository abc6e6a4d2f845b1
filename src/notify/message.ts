import { causesOf, describeAlike } from '../domain/checks/causes.js';
import type { OpenProblem } from '../domain/checks/notifications.js';
import type { JudgedFinding } from '../domain/checks/verdict.js';
import { concealed } from '../web/conceal.js';

export type Notification =
  | { readonly event: 'test' | 'failover' | 'resumed'; readonly text: string }
  | { readonly event: 'problem'; readonly findings: readonly JudgedFinding[] }
  | { readonly event: 'resolved'; readonly findings: readonly OpenProblem[]; readonly left: number };

export interface MessageOrigin {
  readonly host: string;
  /** Empty if the cluster has no name. */
  readonly cluster: string;
}

const MOST_CAUSES = 5;
const LONGEST_LINE = 400;

/** The JSON for the webhook. Slack shows `text`, and ignores the fields for programs. */
export function messageOf(news: Notification, { host, cluster }: MessageOrigin): string {
  const findings: readonly (OpenProblem & Partial<Omit<JudgedFinding, 'kind'>>)[] =
    'findings' in news ? news.findings : [];
  const isCritical = news.event === 'failover' || findings.some(({ severity }) => severity === 'critical');
  const severity = isCritical ? 'critical' : news.event === 'problem' ? 'warning' : 'info';
  const [title = '', ...rest] = linesOf(news, severity);
  return JSON.stringify({
    text: [`pgcm${cluster && ` ${cluster}`} on ${host}: ${title}`, ...rest].map(forChat).join('\n'),
    ...{ mrkdwn: false, unfurl_links: false, unfurl_media: false },
    ...{ event: news.event, severity, cluster, host, at: new Date().toISOString() },
    findings: findings.map(({ kind, subject, text, wayOut }) => ({
      ...{ kind, subject: concealed(subject) },
      ...{ text: text && concealed(text), way_out: wayOut && concealed(wayOut) },
    })),
  });
}

function linesOf(news: Notification, severity: string): readonly string[] {
  if ('text' in news) return [news.text];
  if (news.event === 'resolved') {
    const names = news.findings.map(({ kind, subject }) => `${kind}${subject && ` (${subject})`}`);
    return [
      `Resolved: ${names.join(', ')}`,
      news.left === 0 ? 'No reported problem is left.' : 'Other problems remain. Run: pgcm status',
    ];
  }
  const causes = causesOf(news.findings);
  return [
    `Problem (${severity}): ${[...new Set(causes.map(({ first }) => first.kind))].join(', ')}`,
    ...causes
      .slice(0, MOST_CAUSES)
      .flatMap((cause) => [
        describeAlike(cause),
        `Next: ${cause.first.wayOut || 'run: pgcm status'}`,
        ...cause.consequences.slice(0, MOST_CAUSES).map((one) => `Also: ${describeAlike(one)}`),
      ]),
  ];
}

/** A name must not become a link or a mention. Some chats read `@channel` even without Slack's brackets. */
function forChat(text: string): string {
  const line = concealed(text);
  return (line.length > LONGEST_LINE ? `${line.slice(0, LONGEST_LINE)}...` : line)
    .replaceAll('&', '&amp;')
    .replaceAll('<', '&lt;')
    .replaceAll('>', '&gt;')
    .replaceAll(/\B@|\](?=\()/g, '$&\u200b');
}
