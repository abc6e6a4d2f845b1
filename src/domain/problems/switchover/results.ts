import { problems } from '../catalogue.js';
import type { ForeignText, Problem } from '../problem.js';

type Failure = { readonly step: string; readonly error: ForeignText };
type Left = { readonly left: readonly Failure[] };
type Target = { readonly target: string | undefined; readonly address: string | undefined };
type Undone = Failure & { readonly hasPaused: boolean };

const failed = (...all: readonly Failure[]): string =>
  all.map(({ step, error }) => `${step}: ${error.text}`).join('; ');
const named = ({ target, address }: Target): string =>
  `${target ?? 'the target'}${address === undefined ? '' : ` (${address})`}`;
const undone = ({ hasPaused }: Undone): string =>
  `${hasPaused ? 'the failover was rolled back' : 'no client was paused'}, and the primary was not moved`;

/** How a switchover has ended, and what state the cluster is in now. */
// prettier-ignore
export const switchoverResult = problems({
  'switchover-done': (end: Target) => [`the primary is ${named(end)}`],
  'switchover-not-stored': ({ done, error }: { done: Problem; error: ForeignText }) => [`${done.text}, but pgcm could not store the report in the history: ${error.text}`],
  'switchover-target-unusable': (end: Target & Left) => [`the primary was moved to ${named(end)}, but clients cannot use it: ${failed(...end.left)}`],
  'switchover-done-unclean': (end: Target & Left) => [`the primary is ${named(end)}, but a step after the move failed: ${failed(...end.left)}`],
  'switchover-in-doubt': (end: Target & Left & Failure & { writable: string | undefined }) => {
    const now = end.writable === undefined ? 'pgcm does not know which node to send clients to' : `${end.writable} accepts writes now`;
    const also = end.left.length === 0 ? '' : `; the clean-up also failed: ${failed(...end.left)}`;
    return [`the move of the primary to ${named(end)} was requested, but pgcm did not see the move finish: ${failed(end)}; ${now}${also}; to see the state of the cluster, run: pgcm status`];
  },
  'switchover-undone-unclean': (end: Failure & Left) => [`${failed(end)}; the primary was not moved, but the clean-up failed: ${failed(...end.left)}`],
  'switchover-interrupted': (end: Undone & { signal: string }) => [`${end.signal}: ${undone(end)} (${failed(end)})`],
  'switchover-refused': (end: Failure) => [failed(end)],
  'switchover-undone': (end: Undone) => [`${failed(end)}; ${undone(end)}`],
});
