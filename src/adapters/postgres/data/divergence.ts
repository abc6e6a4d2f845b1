import type { ControlFile, TimelineSwitch } from '../../../domain/postgres.js';
import { ancestorsIn, haveSamePast, includesStart, leftAt } from '../../../domain/replication/ancestry.js';
import { formatPosition } from '../../../domain/replication/wal-position.js';

/** The facts that decide whether an old primary can become a standby of the new primary. */
export interface DivergenceEvidence {
  readonly control: ControlFile;
  /** The timeline history of the old primary, or undefined if its history file is missing. */
  readonly ownHistory: readonly TimelineSwitch[] | undefined;
  readonly primary: {
    readonly systemIdentifier: string;
    readonly timeline: number;
    /** The timeline history of the new primary, oldest timeline first. */
    readonly history: readonly TimelineSwitch[];
  };
}

/** The ID of the first timeline, which has no history file. */
const FIRST_TIMELINE = 1;

/** Describes why an old primary cannot safely become a standby, and how to repair its data. */
export interface UnsafeRejoin {
  readonly why: string;
  /**
   * `rewind` means that pg_rewind can repair the data. `copy` means that it cannot, so the data directory has to be
   * replaced by a new copy of the primary's data.
   */
  readonly remedy: 'rewind' | 'copy';
  /** True if the old primary might still be shutting down. A later check can then have a different result. */
  readonly isTemporary: boolean;
}

/**
 * Returns why the old primary cannot safely become a standby, or undefined if it can. Rejoining as a standby is safe
 * only if the new primary has every WAL record that the old primary wrote. That is certain if all of these are true:
 *
 * - both servers have the same system identifier;
 * - the old primary was shut down cleanly, so its last record is the checkpoint in its control file;
 * - the new primary's history contains the old primary's timeline, and both servers agree on all earlier timelines;
 * - the new primary forked off that timeline after the old primary's shutdown checkpoint.
 */
export function whyRejoinIsUnsafe({
  control,
  ownHistory,
  primary,
}: DivergenceEvidence): UnsafeRejoin | undefined {
  const copy = (why: string): UnsafeRejoin => ({ why, remedy: 'copy', isTemporary: false });
  if (control.systemIdentifier !== primary.systemIdentifier) {
    return copy(
      `the old primary has the system identifier ${control.systemIdentifier}, but the new primary has ${primary.systemIdentifier}: these are two different clusters`,
    );
  }
  if (control.state !== 'shut down') {
    const why = `the old primary was not shut down cleanly, or it last ran as a standby. Its control file says "${control.state}", so it may have WAL that no other server has`;
    return { why, remedy: 'rewind', isTemporary: !control.state.startsWith('shut down') };
  }
  const left = leftAt(primary.history, control.timeline);
  if (left === undefined) {
    return copy(
      `the old primary is on timeline ${control.timeline}, which is not an ancestor of the primary's timeline ${primary.timeline}. The ancestors are: ${timelines(primary.history)}`,
    );
  }
  const differs = differentPast(control.timeline, ownHistory, ancestorsIn(primary.history, control.timeline));
  if (differs !== undefined) return copy(differs);
  if (!includesStart(primary.history, control.timeline, control.checkpoint)) {
    const why = `the old primary's last checkpoint is at ${formatPosition(control.checkpoint)}, but the new primary left timeline ${control.timeline} at ${formatPosition(left)}. So the old primary has WAL that the new primary never had`;
    return { why, remedy: 'rewind', isTemporary: false };
  }
  return undefined;
}

/**
 * Two different timelines can have the same ID. So this function checks that `timeline` has the same history on the old
 * and the new primary. Returns the problem, or undefined if the histories match.
 */
function differentPast(
  timeline: number,
  own: readonly TimelineSwitch[] | undefined,
  ofPrimary: readonly TimelineSwitch[],
): string | undefined {
  if (timeline === FIRST_TIMELINE) return undefined;
  if (own === undefined) {
    return `the history file of timeline ${timeline} is missing on the old primary, so pgcm cannot compare this timeline with the new primary's timeline ${timeline}`;
  }
  if (haveSamePast(timeline, own, ofPrimary)) return undefined;
  return `timeline ${timeline} began at different LSNs on the old and the new primary. Earlier timelines of the old primary: ${timelines(own)}. Earlier timelines of the new primary: ${timelines(ofPrimary)}`;
}

function timelines(history: readonly TimelineSwitch[]): string {
  return (
    history.map(({ timeline, position: at }) => `${timeline} until ${formatPosition(at)}`).join(', ') ||
    'none'
  );
}
