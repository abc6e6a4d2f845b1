import { testArenas } from './explored.js';

export const onlyInFullRun =
  'this file models two members under Pacemaker; the test `native-members` already covers the same rules and faults';

testArenas(({ bounds, native }) => bounds.members === 2 && native !== true);
