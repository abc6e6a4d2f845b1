import { join } from 'node:path';
import { repository } from './paths.js';

/** The commit from which the tests of an update start. */
export const lastRelease = '6dff7cde18cc715e23f6da6685fef9c9c1ee45fd';

/**
 * The runner builds that commit here for a test file that exports `needsLastRelease`. The contract tests see the
 * checkout, but not the playground's cache.
 */
export const lastReleaseFolder = join(repository, 'dist', 'releases', lastRelease);
