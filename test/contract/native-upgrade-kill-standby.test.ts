import { becomeServerUser } from './server-process.js';
import { killInEachPhase } from './upgrade-faults.js';

becomeServerUser();

export const onlyInFullRun = 'it interrupts a major upgrade in each of its phases';

killInEachPhase(
  'standby',
  ({ from, spared }) => ['pg01', 'pg02', 'pg03'].find((name) => name !== from && name !== spared) ?? '',
);
