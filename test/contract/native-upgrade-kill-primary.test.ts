import { becomeServerUser } from './server-process.js';
import { killInEachPhase } from './upgrade-faults.js';

becomeServerUser();

killInEachPhase('primary', ({ from }) => from);
