import { join } from 'node:path';
import { repository } from './paths.js';

/** The commit from which the tests of an update start. */
export const lastRelease = '40fa8987611f417c99390fa38cebadfc7be4cf08';

/**
 * The runner builds that commit here for a test file that exports `needsLastRelease`. The contract tests see the
 * checkout, but not the playground's cache.
 */
export const lastReleaseFolder = join(repository, 'dist', 'releases', lastRelease);
