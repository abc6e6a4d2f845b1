import { testArenas } from './explored.js';

export const onlyInFullRun =
  '`native-members` already tests the same rules and faults with two members, but without Pacemaker';

testArenas(({ bounds, native }) => bounds.members === 2 && native !== true);
