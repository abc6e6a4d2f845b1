import type { Permit, PermitGround } from './permit.js';

/** Only the rules in this folder may import this file. The linter enforces that. */
export function grant<Act extends string, Scope = undefined>(
  act: Act,
  ground: PermitGround,
  reason: string,
  scope?: Scope,
): Permit<Act, Scope> {
  return { act, ground, reason, scope } as Permit<Act, Scope>;
}
