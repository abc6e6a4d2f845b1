import type { EntitlementPlan } from '../../domain/replication/entitlement-plan.js';
import { describeError } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { Walsender } from '../../domain/replication/replication.js';
import type { Milliseconds } from '../../domain/time.js';

/**
 * Logs how the primary manages its list of promotable standbys. Every change is logged, but a recurring error is logged
 * only once.
 */
export class ReplicationLog {
  readonly #log: Log;
  #problem = '';
  #held: Milliseconds = 0;
  #lastHeld: Milliseconds = 0;

  constructor(log: Log) {
    this.#log = log;
  }

  /** The total time that commits have had to wait because pgcm was adding a standby to the list. */
  get held(): Milliseconds {
    return this.#held;
  }

  begins(timeline: number): void {
    const text = 'this node now decides which standbys may be promoted';
    this.#log.info(events.entitlementHeld, { timeline }, text);
  }

  leaves(why: string): void {
    this.#log.info(events.entitlementLeft, { why });
  }

  heldFor(ms: Milliseconds): void {
    this.#held += ms;
    this.#lastHeld = ms;
  }

  changed({ kind, standbys, added, removed }: EntitlementPlan, self: string): void {
    const held = kind === 'grow' ? Math.round(this.#lastHeld) : undefined;
    const entitled = [self, ...standbys];
    const fields = { plan: kind, entitled, added, removed, commits_waited_ms: held };
    this.#log.info(events.entitlementChange, fields);
    this.recovered();
  }

  refused(name: string, why: string): void {
    const text = 'this standby streams, but pgcm does not add it to the members that may be promoted';
    this.#log.warn(events.standbyRefused, { standby: name, why }, text);
  }

  /** @param silent - `host` if the host of the standby answered no probe either */
  ended({ name, pid }: Walsender, silence: Milliseconds, silent: 'host' | 'standby'): void {
    this.#log.warn(
      events.walsenderEnded,
      { standby: name, pid, silent, silent_ms: Math.round(silence) },
      'this standby does not answer: pgcm has terminated its walsender, so that commits can stop waiting for this standby',
    );
  }

  problem(error: unknown): void {
    const text = describeError(error);
    if (this.#problem === text) return;
    this.#problem = text;
    this.#log.warn(
      events.entitlementError,
      { error: text },
      'could not change which members may be promoted: trying again',
    );
  }

  recovered(): void {
    if (this.#problem === '') return;
    this.#log.info(events.entitlementRecovered, { after: this.#problem });
    this.#problem = '';
  }
}
