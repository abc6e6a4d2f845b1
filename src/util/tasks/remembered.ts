import { isDeepStrictEqual } from 'node:util';

/**
 * Wraps `ask`, and caches its first successful result. Errors are not cached.
 */
export function remembered<T>(ask: (signal: AbortSignal) => Promise<T>): (signal: AbortSignal) => Promise<T> {
  let known: { readonly value: T } | undefined;
  return async (signal) => {
    known ??= { value: await ask(signal) };
    return known.value;
  };
}

/** Wraps a costly pure function, which then runs only if its arguments differ from those of the last call. */
export function untilChanged<A extends readonly unknown[], T>(make: (...args: A) => T): (...args: A) => T {
  let last: { readonly args: A; readonly value: T } | undefined;
  return (...args) => {
    if (last === undefined || !isDeepStrictEqual(last.args, args)) last = { args, value: make(...args) };
    return last.value;
  };
}
