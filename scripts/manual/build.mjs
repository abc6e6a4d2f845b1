// `npm run manual`. The generator and its theme are in site/.
import { rmSync } from 'node:fs';
import { giveToOwner, inRepository } from '../lib/checkout.mjs';
import { Problem } from '../lib/problem.mjs';
import { say, timed } from '../lib/say.mjs';
import { dependencies, npm, prepare } from '../lib/setup.mjs';

export const manualHelp = `Usage: npm run manual

Builds the manual as a static site with search, in dist/manual. Any web server can serve that folder, below any path.
The first run installs Eleventy and Pagefind from npm into site/node_modules.
`;

/**
 * @param {readonly string[]} args
 * @returns {number} the exit status
 */
export function buildManual(args) {
  if (args.length > 0) throw new Problem(`unknown argument '${args[0]}' (see: npm run manual -- --help)`, 2);
  const [tools, output] = [inRepository('site'), inRepository('dist', 'manual')];
  prepare(false);
  dependencies(false, tools);
  rmSync(output, { recursive: true, force: true });
  timed('manual', () => npm(['run', '--silent', 'build'], tools));
  giveToOwner(output);
  say('the manual is in dist/manual. Its search needs a web server, for example:');
  say('python3 -m http.server --bind 127.0.0.1 --directory dist/manual');
  return 0;
}
