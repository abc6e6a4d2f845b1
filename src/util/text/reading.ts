/**
 * A value, or the reason why the value is wrong. Error messages print the reason after the option name. The reason
 * never includes the value of a secret option.
 */
export type Reading<T> =
  | { readonly ok: true; readonly value: T }
  | { readonly ok: false; readonly why: string };

export const right = <T>(value: T): Reading<T> => ({ ok: true, value });
export const wrong = (why: string): { readonly ok: false; readonly why: string } => ({ ok: false, why });
