// The contract tests have no network, and cannot write to the checkout. So the runner builds their PgBouncer.
import { execFile } from 'node:child_process';
import { inRepository } from '../lib/checkout.mjs';
import { print } from './results.mjs';

let provided;

/** Fills dist/pgbouncer, once in each run. If that fails, only the tests that need these programs fail. */
export function providePgbouncer(signal) {
  provided ??= new Promise((resolve) => {
    const script = inRepository('scripts/package/pgbouncer/main.mjs');
    execFile(process.execPath, [script], { signal }, (_error, _stdout, stderr) => resolve(print(stderr)));
  });
  return provided;
}
