import type { Run } from './arenas.js';
import { clusterModel } from './cluster.js';
import { recordText } from './environment.js';
import type { Story } from './explorer.js';
import { explore } from './explorer.js';
import { acknowledges, lost } from './properties.js';
import type { State } from './state.js';
import { nameOf } from './state.js';
import type { ModelStep, World } from './world.js';
import { noFaults } from './world.js';

/**
 * Formats the result of the model checker: the events that lead to a problem, and how each event changes the
 * entitlement record.
 */
export function storyLines({ world, exploration }: Run): readonly string[] {
  const { finding } = exploration;
  if (finding.kind === 'nothing') return ['The model found no problem.'];
  const { start, steps } = finding.story;
  const lines = [
    `  initial record: ${recordText(start.record)}`,
    ...steps.flatMap((step, at) => stepLines(step, at, steps, start)),
  ];
  if (finding.kind === 'stuck') {
    return [
      ...lines,
      '  stuck: the record lists a promotable member, but no sequence of events leads to a primary that acknowledges commits',
    ];
  }
  return [...lines, `  forbidden state: ${finding.why}`, ...consequence(world, finding.story)];
}

function stepLines(
  step: ModelStep,
  at: number,
  steps: readonly ModelStep[],
  start: State,
): readonly string[] {
  const before = at === 0 ? start : steps[at - 1]?.next;
  const line = `  ${String(at + 1).padStart(2)}. ${step.what}`;
  const { record } = step.next;
  return record === before?.record ? [line] : [line, `        record: ${recordText(record)}`];
}

/**
 * The model checker stops at a forbidden state (one that breaks a safety rule). This function shows how that state
 * leads to data loss. The loss may come later: for example, a promotable standby that lacks a commit does no harm until
 * it is promoted. So a second search starts in the forbidden state, and finds the shortest path to a lost commit. This
 * search allows one more promotion (one more timeline) than the first search. It simulates no failures except crashes.
 */
function consequence({ rules, bounds }: World, { start, steps }: Story<State>): readonly string[] {
  const from = steps.at(-1)?.next ?? start;
  const seen = (state: State) => (acknowledges(rules, state) ? lost(state) : undefined);
  if (from.acknowledged === 0 || seen(from) !== undefined) return [];
  const faults = { ...noFaults, crash: true };
  const world = {
    rules,
    bounds: { ...bounds, timelines: bounds.timelines + 1, commits: from.issued, faults },
  };
  const { finding } = explore(clusterModel(world, [from]), { broken: seen }, { states: 20_000, depth: 30 });
  if (finding.kind !== 'broken') return [];
  const more = finding.story.steps;
  const primary = more.at(-1)?.next.record.primary ?? from.record.primary;
  return [
    '  These events can follow:',
    ...more.flatMap((step, at) => stepLines(step, at, more, from)).map((line) => `  ${line}`),
    `  Now clients notice the problem: ${nameOf(primary)} accepts writes, but lacks an acknowledged commit`,
  ];
}

/** Reports how many states were searched, because a small search proves little. */
export function sizeOf({ exploration, ms }: Run): string {
  const { finding, states, steps, depth, complete } = exploration;
  const whole = complete
    ? 'these are all possible states'
    : 'these are NOT all possible states, so the check for stuck states was skipped';
  const reach = finding.kind === 'broken' ? 'the search ended when it found the problem' : whole;
  const count = (number: number) => number.toLocaleString('en');
  return (
    `explored ${count(states)} states and ${count(steps)} steps in ${(ms / 1000).toFixed(1)} s, ` +
    `up to ${depth} steps from the start; ${reach}`
  );
}
