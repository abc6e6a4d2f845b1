import type { Entitlement } from '../../domain/replication/entitlement.js';
import { describeError } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { execOk } from '../../util/exec.js';
import { LogOnce } from '../../util/tasks/log-once.js';
import type { LocalView } from '../../member/observe/local-view.js';

/** Pacemaker promotes the member with the highest score, and never a member with the score -INFINITY. */
export type Score = number | '-INFINITY';

export interface ScoreSituation {
  readonly member: string;
  /** The record in etcd that lists who may be promoted. Undefined if the record is missing or cannot be trusted. */
  readonly record: Entitlement | undefined;
  readonly local: LocalView;
  /**
   * True while pgcm is bringing PostgreSQL up as a standby. pgcm does this after Pacemaker has asked it to start or to
   * demote this member.
   */
  readonly comesBack: boolean;
  /** True if this member was the most recent primary, and a standby is eligible to replace it. */
  readonly hasSuccessor: boolean;
  /** True while this standby replays a large backlog after a crash of the primary. See `View.hasBacklog`. */
  readonly hasBacklog?: boolean;
}

/** What Pacemaker has to know about a member. */
export interface Rating {
  /** The new score, or undefined to keep the current one. */
  readonly score: Score | undefined;
  readonly state: string;
  /** The replication state. It uses the values of ocf:heartbeat:pgsql, so that existing monitoring keeps working. */
  readonly dataStatus: string;
}

/** @returns what to send to Pacemaker, or undefined if nothing should be sent now */
export function rate(situation: ScoreSituation): Rating | undefined {
  const { member, record, local, comesBack, hasSuccessor, hasBacklog } = situation;
  const isEntitled = record?.entitled.has(member) === true;
  const isCandidate = isEntitled && local.isInDoubt !== true && hasBacklog !== true;
  switch (local.state) {
    case 'primary': {
      const isConfirmed = record?.primary === member && record.timeline === local.timeline;
      // If etcd has no usable record, no other member can be promoted. Demoting the primary would then leave the
      // cluster without one. So in that case the score is undefined, which keeps the current score.
      const score = isConfirmed ? primaryScore(local.timeline) : record && '-INFINITY';
      return { score, state: 'running', dataStatus: 'LATEST' };
    }
    case 'standby': {
      if (local.streams) {
        const dataStatus = `STREAMING|${isEntitled ? 'SYNC' : 'ASYNC'}`;
        return { score: isCandidate ? 100 : '-INFINITY', state: 'running', dataStatus };
      }
      const score = isCandidate ? (hasSuccessor ? 80 : 90) : '-INFINITY';
      return { score, state: 'wal receiver not streaming', dataStatus: 'DISCONNECT' };
    }
    default: {
      // Send nothing while a switchover restarts the old primary as a standby. Any changed node attribute makes
      // Pacemaker's scheduler run, and that run could keep the paused clients waiting longer.
      if (comesBack && hasSuccessor) return undefined;
      // This member can be promoted although it accepts no connections. Every standby that does comes first.
      if (isCandidate && local.recovery === 'waits')
        return { score: 70, state: 'starting up', dataStatus: 'DISCONNECT' };
      // In all other cases, send -INFINITY. If the primary has died, this makes Pacemaker promote another member.
      const state = local.state === 'starting' ? 'starting up' : comesBack ? 'coming back' : 'down';
      return { score: '-INFINITY', state, dataStatus: 'DISCONNECT' };
    }
  }
}

/**
 * The score grows with the timeline, so a new primary always has a higher score than the old one. This keeps Pacemaker
 * from promoting the old primary again.
 */
export function primaryScore(timeline: number): number {
  return 1_000 + timeline;
}

const UPDATE_TIMEOUT: Milliseconds = 10_000;

/**
 * Pacemaker forgets the attributes of a node when it loses contact with that node. So pgcm resends even unchanged
 * values after this time.
 */
const RESEND_INTERVAL: Milliseconds = 15_000;

interface Sent {
  readonly value: string;
  readonly at: Milliseconds;
  readonly done: Promise<void>;
}

/**
 * Sends this member's promotion score and state to Pacemaker, as node attributes. Each change triggers Pacemaker's
 * scheduler. An unchanged value is resent only once per RESEND_INTERVAL.
 */
export class Scores {
  readonly #log: Log;
  readonly #problems = new LogOnce();
  readonly #sent = new Map<string, Sent>();
  /** The name of the Pacemaker resource. Undefined until `pgcm supervise` receives the agent's first request. */
  resource: string | undefined;

  constructor(log: Log) {
    this.#log = log;
  }

  /** Sends the changed values in the background. */
  follow({ score, state, dataStatus }: Rating): void {
    if (score !== undefined) void this.set(score);
    void this.#send(`${this.resource}-state`, state);
    void this.#send(`${this.resource}-data-status`, dataStatus);
  }

  /** Sends the promotion score. Never throws. */
  set(score: Score): Promise<void> {
    return this.#send(`master-${this.resource}`, String(score));
  }

  /**
   * Forgets which values were sent, so that the next update sends them again. Call this if Pacemaker may have lost the
   * node attributes, for example after a restart.
   */
  forget(): void {
    this.#sent.clear();
  }

  async #send(name: string, value: string): Promise<void> {
    const { resource } = this;
    const sent = this.#sent.get(name);
    if (resource === undefined) return;
    if (sent?.value === value && monotonic() - sent.at < RESEND_INTERVAL) return sent.done;
    // Wait for the previous attrd_updater. Otherwise the older value could arrive last.
    const done = (sent?.done ?? Promise.resolve()).then(() => this.#update(name, value));
    this.#sent.set(name, { value, done, at: monotonic() });
    await done;
  }

  async #update(name: string, value: string): Promise<void> {
    try {
      const options = { signal: new AbortController().signal, timeout: UPDATE_TIMEOUT };
      // Without the equals sign, attrd_updater would parse -INFINITY as several short options.
      await execOk('attrd_updater', ['--name', name, `--update=${value}`], options);
      this.#problems.settle(name);
    } catch (thrown) {
      if (this.#sent.get(name)?.value === value) this.#sent.delete(name);
      const error = describeError(thrown);
      const text = `could not set the node attribute ${name} to ${value} in Pacemaker. pgcm tries again`;
      if (this.#problems.isNew(name, error)) this.#log.warn(events.nativeError, { error }, text);
    }
  }
}
