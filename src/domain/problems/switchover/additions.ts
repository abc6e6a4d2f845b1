import { formatDuration } from '../../spans.js';
import type { Milliseconds } from '../../time.js';
import { problems } from '../catalogue.js';
import type { Problem } from '../problem.js';
import { otherTargets } from './targets.js';

/** What a switchover adds to the text or to the advice of a finding. */
// prettier-ignore
export const addition = problems({
  'target-has-problems': ({ all }: { all: readonly Problem[] }) => [all.map(({ text }) => text).join('; ')],
  'target-was-named': (values: { safe: readonly string[] }) => ['--to names this member', otherTargets(values)],
  'loss-not-accepted': ({ loss }: { loss: Problem }) => ['the loss is not accepted', `${loss.wayOut}. To accept the loss this time, add --accept-loss`],
  'problem-outlasted-wait': ({ found, waited }: { found: Problem; waited: Milliseconds }) => [`${found.text}; pgcm waited ${formatDuration(waited)}, but the problem remained`],
});

/** The finding, with the text of a problem that quotes it. */
export const withTextOf = <T extends Problem>({ text, publicText }: Problem, found: T): T => ({
  ...found,
  text,
  ...(publicText !== undefined && { publicText }),
});
