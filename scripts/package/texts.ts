/** Generators for the help text, man page and shell completions in the packages, the files of their manual, and the platforms. */
export { help } from '../../src/cli/help.js';
export { wrap } from '../../src/config/describe.js';
export { manualFiles } from '../manual/files.js';
export { bashCompletion, fishCompletion, zshCompletion } from './completions.js';
export { manual } from './manual.js';
export { debian } from '../../src/domain/platform/debian.js';
export { forPlatform } from '../../src/domain/platform/platforms.js';
export { rhel } from '../../src/domain/platform/rhel.js';
