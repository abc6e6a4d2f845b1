import type { Server } from '../domain/server.js';
import type { Service } from '../util/tasks/service-group.js';
import type { Decision, View } from './decide/decide.js';
import type { LoginCheck } from './observe/login-check.js';
import type { LocalView } from './observe/local-view.js';
import type { Observer } from './observe/observer.js';
import type { PromotionOptions } from './act/promotion.js';
import type { ReaderDrain } from './act/reader-drain.js';
import type { SharedState } from './shared.js';

/** The parts of pgcm's native cluster manager that a `Director` controls. */
export interface DirectedParts {
  readonly loop: Service;
  readonly observer: Observer;
  readonly logins: Pick<LoginCheck, 'waitingSince' | 'fault'>;
  readonly shared: SharedState;
  readonly server: Server;
  readonly promotion: PromotionOptions;
  readonly readers?: Pick<ReaderDrain, 'beforeStop'>;
}

/**
 * Lets an external cluster manager drive pgcm's control loop. Normally, the loop itself decides when PostgreSQL runs on
 * this host, and which member is promoted. With a `Director`, the external cluster manager makes these decisions.
 */
export interface Director {
  /** Which repairs are allowed if this member has diverged from the primary: pg_rewind, a full copy, or both. */
  readonly repairs: { readonly rewind: boolean; readonly copy: boolean };

  /** Decides what this member does next, in place of the native cluster manager's own rules. */
  decide(view: View): Decision;

  /**
   * Called after each check of the local PostgreSQL.
   * `problem` says why the control loop's last action failed. It is undefined if that action succeeded, or only
   * waits for a comparison with the primary.
   * `isTimeout` says that the action only took too long.
   */
  onReport(local: LocalView, doing: string, problem: string | undefined, isTimeout: boolean): void;

  /** Runs the control loop, and interrupts it when the external cluster manager requests a start, stop or promotion. */
  run(parts: DirectedParts, signal: AbortSignal): Promise<void>;
}
