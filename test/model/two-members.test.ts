import { testArenas } from './explored.js';

testArenas(({ bounds, native }) => bounds.members === 2 && native !== true);
