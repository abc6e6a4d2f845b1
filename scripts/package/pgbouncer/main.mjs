// Provides PgBouncer for the tests, and prints the path of its package. With an earlier build, it needs no network.
import { Problem } from '../../lib/problem.mjs';
import { say } from '../../lib/say.mjs';
import { providePgbouncer } from './backport.mjs';

try {
  process.stdout.write(`${providePgbouncer({ looksForUpdate: false })}\n`);
} catch (error) {
  if (!(error instanceof Problem)) throw error;
  for (const line of error.lines) say(line);
  process.exitCode = error.status;
}
