import { join } from 'node:path';
import { repository } from './paths.js';

/** The commit from which the tests of an update start. */
export const lastRelease = '076110972bcf457e3c1295e62be590cb36aae1ff';

/**
 * The runner builds that commit here for a test file that exports `needsLastRelease`. The contract tests see the
 * checkout, but not the playground's cache.
 */
export const lastReleaseFolder = join(repository, 'dist', 'releases', lastRelease);
