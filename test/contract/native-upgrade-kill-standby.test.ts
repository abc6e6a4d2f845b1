import { becomeServerUser } from './server-process.js';
import { killInEachPhase } from './upgrade-faults.js';

becomeServerUser();

killInEachPhase(
  'standby',
  ({ from, spared }) => ['pg01', 'pg02', 'pg03'].find((name) => name !== from && name !== spared) ?? '',
);
