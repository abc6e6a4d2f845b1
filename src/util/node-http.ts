import type * as Http from 'node:http';
import { createRequire } from 'node:module';

/**
 * An `import` of `node:http` also loads the implementation of `fetch`, which takes 10 MB of memory in each process.
 * `require` avoids this.
 */
export const http = createRequire(import.meta.url)('node:http') as typeof Http;
