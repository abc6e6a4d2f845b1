import { testArenas } from './explored.js';

export const onlyInFullRun =
  'it models two members under Pacemaker, and the test `native-members` covers the same rules and faults';

testArenas(({ bounds, native }) => bounds.members === 2 && native !== true);
