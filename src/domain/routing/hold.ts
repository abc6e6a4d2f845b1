import type { Milliseconds } from '../time.js';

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
