import type { Finding } from './explorer.js';

/** The steps that lead to a finding, one in each line, and then what is wrong. */
export function told<S>(finding: Finding<S>): string {
  if (finding.kind === 'nothing') return 'nothing';
  return [
    ...finding.story.steps.map(({ what }) => what),
    finding.kind === 'stuck' ? 'stuck' : finding.why,
  ].join('\n');
}
