// Hosts of the README lose data, or get data that the cluster lacks.
import { cures } from '../support/advice.js';
import { Journey } from './journey.js';
import * as lostMember from './steps/lost-member.js';
import * as revertedDisks from './steps/reverted-disks.js';
import * as strayServer from './steps/stray-server.js';

const journey = new Journey('disaster');

journey.step('pgcm repair-etcd replaces a member of etcd that has lost its data', lostMember.emptyEtcd);
journey.step(
  'a reverted primary or synchronous standby loses no acknowledged row',
  revertedDisks.returnFirst,
);
journey.step(
  'a reverted primary starts alone at last, and the advice of pgcm status brings the rows back',
  cures('member-keeps-commits', revertedDisks.returnAlone),
);
journey.step(
  'pgcm recover forces a promotion, and the old primary keeps its commits',
  lostMember.forcePromotion,
);
// This turns backups on. In the steps above, no archive may have the lost WAL.
journey.step(
  'a stray server keeps its rows when it joins, and archives none of its WAL',
  strayServer.joinAgain,
);

journey.closingStep(
  'pgcm repair-etcd replaces a member of etcd that has a new address',
  lostMember.changeAddress,
);
