import type { ClusterHint, ViewAttempt } from '../../domain/cluster/cluster.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { Latest } from '../../util/tasks/latest.js';
import type { PatroniMembers } from './members.js';

export interface PatroniPollerOptions {
  readonly members: PatroniMembers;
  /** The normal time between two polls of a member (the option `patroni-poll-interval`). */
  readonly interval: Milliseconds;
}

/**
 * How often pgcm reads the list of members, which rarely changes. While the primary is lost, pgcm reads the list more
 * often, because the list also shows which member holds Patroni's leader lock.
 */
const LIST_INTERVAL = { calm: 5_000, lost: 1_000 } as const;

/**
 * During a switchover, pgcm polls every `interval` ms. This fast polling ends after `span` ms at the latest. A shorter
 * interval could slow down the promotion, because each poll makes Patroni run a query.
 */
const MOVING: { readonly interval: Milliseconds; readonly span: Milliseconds } = {
  interval: 40,
  span: 30_000,
};

/**
 * Once the primary is lost, pgcm polls each member every `interval` ms. This fast polling ends after `span` ms at the
 * latest. `span` is long because Patroni, with its default settings, may need 45 s to replace the primary.
 */
const LOST: { readonly interval: Milliseconds; readonly span: Milliseconds } = {
  interval: 100,
  span: 120_000,
};

/**
 * Polls each member to find out whether it is the primary. An unresponsive member does not delay the polling of the
 * others.
 */
export class PatroniPoller {
  readonly #options: PatroniPollerOptions;
  readonly #askNow = new Latest(0);
  readonly #listNow = new Latest(0);
  #movingUntil: Milliseconds = 0;
  /** The members involved in the current switchover. Only these are polled at the MOVING interval. */
  #moving: readonly string[] = [];
  #hadPrimary = false;
  #lostAt: Milliseconds | undefined;

  constructor(options: PatroniPollerOptions) {
    this.#options = options;
  }

  hint(hint: ClusterHint): void {
    switch (hint) {
      case 'promotion-expected':
      case 'move-expected':
      case 'clients-wait':
        this.expectMove(this.#options.members.names);
        return;
      case 'published':
        this.#movingUntil = 0;
        return;
      case 'publishing-failed':
      case 'outdated':
        this.#askNow.set(0);
    }
  }

  /** Starts polling these members more often, because the primary is about to move between them. */
  expectMove(members: readonly string[]): void {
    if (monotonic() >= this.#movingUntil) this.#moving = members;
    this.#movingUntil = monotonic() + MOVING.span;
    this.#askNow.set(0);
  }

  async run(report: (attempt: ViewAttempt) => void, signal: AbortSignal): Promise<void> {
    const { members } = this.#options;
    const onAttempt = (attempt: ViewAttempt): void => {
      if (!signal.aborted) report(attempt);
    };
    const asking = new Map<string, Promise<void>>();
    while (!signal.aborted) {
      const began = monotonic();
      try {
        await members.list(signal);
      } catch (error) {
        // Report the error only if no members are known. If pgcm knows members from an earlier list, it can still poll
        // them to find the primary.
        if (members.names.length === 0) onAttempt({ began, kind: 'failed', error });
      }
      for (const name of members.names.filter((one) => !asking.has(one))) {
        asking.set(
          name,
          this.#pollMember(name, onAttempt, signal).finally(() => asking.delete(name)),
        );
      }
      const interval = this.#lostAt === undefined ? LIST_INTERVAL.calm : LIST_INTERVAL.lost;
      await this.#listNow.changed(members.names.length === 0 ? LIST_INTERVAL.lost : interval, signal);
    }
    await Promise.all(asking.values());
  }

  /** Polls this member until it disappears from Patroni's member list. */
  async #pollMember(
    name: string,
    onAttempt: (attempt: ViewAttempt) => void,
    signal: AbortSignal,
  ): Promise<void> {
    const { members } = this.#options;
    while (!signal.aborted && members.names.includes(name)) {
      await members.askAnew(name, signal);
      this.#report(onAttempt);
      await this.#askNow.changed(this.#interval(name), signal);
    }
  }

  #interval(member: string): Milliseconds {
    const { interval } = this.#options;
    const now = monotonic();
    if (now < this.#movingUntil && this.#moving.includes(member)) return Math.min(interval, MOVING.interval);
    const isLost = this.#lostAt !== undefined && now - this.#lostAt < LOST.span;
    return isLost ? Math.min(interval, LOST.interval) : interval;
  }

  #report(onAttempt: (attempt: ViewAttempt) => void): void {
    const { members } = this.#options;
    try {
      const seen = members.view();
      if (seen === undefined) return;
      this.#trackPrimary(seen.view.topology.primary.kind === 'one');
      onAttempt({ ...seen, kind: 'seen' });
    } catch (error) {
      this.#trackPrimary(false);
      onAttempt({ began: monotonic(), kind: 'failed', error });
    }
  }

  #trackPrimary(isFound: boolean): void {
    if (isFound) {
      this.#hadPrimary = true;
      this.#lostAt = undefined;
    } else if (this.#hadPrimary && this.#lostAt === undefined) {
      this.#lostAt = monotonic();
      this.#listNow.set(0);
      this.#askNow.set(0);
    }
  }
}
