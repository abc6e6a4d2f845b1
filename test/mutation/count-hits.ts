// Loaded before a test: saves how often the test has reached each mutant.
import { writeFileSync } from 'node:fs';

const hits = {};
Object.assign(globalThis, { __stryker__: { mutantCoverage: { static: hits, perTest: {} } } });
process.on('exit', () => writeFileSync(process.env['PGCM_HITS'] ?? '', JSON.stringify(hits)));
