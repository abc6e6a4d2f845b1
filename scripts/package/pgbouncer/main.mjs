// Usage: node main.mjs [newest]
// Provides PgBouncer for the tests, and prints the path of its package. With an earlier build, it needs no network.
import { Problem } from '../../lib/problem.mjs';
import { say } from '../../lib/say.mjs';
import { backport } from './backport.mjs';
import { newest } from './newest.mjs';
import { providePgbouncer } from './provide.mjs';

const variant = process.argv[2] === 'newest' ? newest : backport;

try {
  process.stdout.write(`${providePgbouncer(variant, { looksForUpdate: false })}\n`);
} catch (error) {
  if (!(error instanceof Problem)) throw error;
  for (const line of error.lines) say(line);
  process.exitCode = error.status;
}
