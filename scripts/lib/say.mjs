// Progress messages (installing, compiling) go to stderr, so that `npm run playground -- status --json` prints only
// JSON on stdout.
import { performance } from 'node:perf_hooks';

export function say(line) {
  process.stderr.write(`pgcm: ${line}\n`);
}

/** Prints `what`, runs `action`, and then prints how long the action took. */
export function timed(what, action) {
  const start = performance.now();
  say(`${what} ...`);
  const result = action();
  say(`${what}: done in ${seconds(performance.now() - start)}`);
  return result;
}

export function seconds(ms) {
  return `${(ms / 1000).toFixed(1)} s`;
}
