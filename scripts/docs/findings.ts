import { posix } from 'node:path';
import { explainedGroups } from '../../src/cli/explain/catalogue.js';
import type { ExplainedGroup, Explanation } from '../../src/domain/checks/explanation.js';
import { rowOf } from '../../src/domain/checks/finding-kinds.js';
import { code, replaceGenerated, table } from './markdown.js';

const HEADS = ['finding', 'in status', 'in a switchover', 'alert', 'meaning', 'risk', 'what to do'];

/** Writes the sections of docs/reference/findings.md from the texts of `pgcm explain`. */
export function withFindingWeights(document: string): string {
  return replaceGenerated(document, 'findings', explainedGroups.map(section).join('\n'));
}

function section({ title, intro, kinds, remarks = {} }: ExplainedGroup): string {
  const differences = Object.entries(remarks).map(([kind, text]) => `- ${code(kind)}: ${text}\n`);
  return [
    `## ${title}\n`,
    ...(intro === undefined ? [] : [`${intro}\n`]),
    table([HEADS, ...Object.entries(kinds).map(([kind, explanation]) => row(kind, explanation))]),
    ...(differences.length === 0 ? [] : ['Some of the general findings differ:\n', differences.join('')]),
  ].join('\n');
}

function row(kind: string, { means, risk, cure, see = [] }: Explanation): readonly string[] {
  const { status = '-', switchover = '-', alert = '-' } = rowOf(kind);
  return [
    code(kind),
    status === 'needed' ? 'problem if needed' : status,
    { target: 'overridable for the target', loss: 'needs `--accept-loss`' }[switchover as string] ??
      switchover,
    typeof alert === 'object' ? `none: ${alert.none}` : alert,
    means,
    risk,
    see.length === 0 ? cure : `${cure} See ${see.map(link).join(' and ')}.`,
  ];
}

function link(target: string): string {
  const name = target.replace(/^.*#|\.md$/, '').replaceAll('-', ' ');
  return `[${name}](${posix.relative('/reference', `/${target}`)})`;
}
