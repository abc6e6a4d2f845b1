import type { Milliseconds } from '../time.js';
import type { PauseScope } from './bouncer.js';
import type { Route } from './route.js';

/**
 * Whether a proxy makes clients wait because the primary is lost.
 *
 *     none   as far as the proxy knows, the primary accepts writes
 *     held   the primary does not accept writes, and clients wait until it recovers or is replaced
 *     over   clients have waited as long as the option hold-timeout allows, and now get errors from PgBouncer
 */
export type HoldState =
  | { readonly kind: 'none' }
  | { readonly kind: 'held'; readonly since: Milliseconds; readonly why: string }
  | { readonly kind: 'over'; readonly since: Milliseconds; readonly why: string };

/** What the next process of a proxy needs to continue a hold, or to know that it has expired. */
export interface KeptHold {
  /** The route to the lost primary. */
  readonly route: Route;
  readonly since: Milliseconds;
  readonly timeout: Milliseconds;
  readonly why: string;
  readonly scope: PauseScope;
}

export interface HoldMemory {
  /** The hold that the previous process has left. */
  readonly inherited: KeptHold | undefined;
  /** Never throws. @param hold undefined once the primary works */
  keep(hold: Omit<KeptHold, 'scope'> | undefined): void;
}
