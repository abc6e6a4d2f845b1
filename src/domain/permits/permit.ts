/**
 * Code that destroys data takes a permit. Only the pure rules in this folder can give one, and only on evidence.
 * docs/developers/architecture.md lists every such place.
 */

/** The only reasons for which pgcm destroys data. */
export type PermitGround = 'exists-elsewhere' | 'never-acknowledged' | 'given-up';

declare const granted: unique symbol;

/** `Act` names what may be done. `Scope` says to what, so that a permit for one thing destroys no other. */
export interface Permit<Act extends string, Scope = undefined> {
  readonly [granted]: true;
  readonly act: Act;
  readonly scope: Scope;
  readonly ground: PermitGround;
  /** The evidence, for the history. It can follow the word "because". */
  readonly reason: string;
}
