/** Generators for the help text, man page and shell completions in the Debian package, and the files of its manual. */
export { help } from '../../src/cli/help.js';
export { wrap } from '../../src/config/describe.js';
export { manualFiles } from '../manual/files.js';
export { bashCompletion, fishCompletion, zshCompletion } from './completions.js';
export { manual } from './manual.js';
