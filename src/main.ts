#!/usr/bin/env node
import { useCompileCache } from './util/compile-cache.js';

// npm only warns of `engines`. On an older Node.js, a daemon would start, and fail later at a missing built-in.
if (Number.parseInt(process.versions.node, 10) < 26) {
  process.stderr.write(
    `pgcm: cannot start with ${process.execPath}, which is Node.js ${process.versions.node}. Install Node.js 26 or newer.\n`,
  );
  process.exit(1);
}

// Every user can read the arguments of a process. A title overwrites them, so this comes before any slow import.
const words = process.argv.slice(2);
const shown = words.map((word, at) =>
  words[at - 1] === '--token' ? '***' : word.replace(/^--token=.*/s, '--token=***'),
);
if (shown.some((word, at) => word !== words[at])) process.title = ['pgcm', ...shown].join(' ');

if (process.argv.length === 3 && process.argv[2] === 'relay') {
  const { loadInSmallHeap } = await import('./util/small-heap.js');
  await loadInSmallHeap(() => import(new URL('relay.js', import.meta.url).href), 'for-good');
} else {
  // The daemons change V8's flags, and no entry of the cache fits those.
  if (!process.argv.some((word) => word === 'supervise' || word === 'proxy'))
    useCompileCache(import.meta.dirname);
  const { runProcess } = await import('./process.js');
  process.exit(await runProcess());
}
