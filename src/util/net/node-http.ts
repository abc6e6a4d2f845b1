import type * as Http from 'node:http';
import { createRequire } from 'node:module';

/**
 * The module `node:http`, loaded with `require`. An `import` would also load the implementation of `fetch`, which takes
 * 10 MB of memory in each process.
 */
export const http = createRequire(import.meta.url)('node:http') as typeof Http;
