import { becomeServerUser } from './server-process.js';
import { killInEachPhase } from './upgrade-faults.js';

becomeServerUser();

export const onlyInFullRun = 'it interrupts a major upgrade in each of its phases';

killInEachPhase('primary', ({ from }) => from);
