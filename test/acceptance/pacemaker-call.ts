import { createDefaultManager } from '../../src/managers/registry.js';
import { describeError, PgcmError } from '../../src/domain/errors.js';
import { firstAttempts } from '../support/first-attempts.js';

/**
 * Calls a method of the Pacemaker adapter on this host, for tests. Usage: METHOD [ARGUMENT...]. The argument `-` stands
 * for undefined. You can also pass `attempts COUNT` instead of a method. This script then polls the cluster state COUNT
 * times, and prints the result of each poll.
 *
 * Prints `{value, ms}`. If the call fails, prints `{code, error, ms}`. `ms` is how long the call took.
 */
const [method = '', ...given] = process.argv.slice(2);
const manager = await createDefaultManager({
  'pacemaker-resource': 'msPostgresql',
  'pacemaker-get-timeout': 5_000,
});
const args = given.map((one) => (one === '-' ? undefined : one));
const signal = AbortSignal.timeout(60_000);
const start = performance.now();
try {
  print({ value: await answer() });
} catch (error) {
  print({ code: error instanceof PgcmError ? error.code : 'unknown', error: describeError(error) });
}

function answer(): Promise<unknown> {
  if (method === 'attempts') return firstAttempts(manager, Number(given[0]));
  const call = Reflect.get(manager, method) as (...args: readonly unknown[]) => Promise<unknown>;
  return call.call(manager, ...args, signal);
}

function print(found: object): void {
  const text = JSON.stringify(
    { ...found, ms: Math.round(performance.now() - start) },
    (_key, value: unknown) => (value instanceof Map ? [...value] : value),
  );
  process.stdout.write(`${text}\n`);
}
