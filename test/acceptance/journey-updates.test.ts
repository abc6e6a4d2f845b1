// A year of planned work on the cluster of the README.
import { seededShare } from '../support/share.js';
import { Journey } from './journey.js';
import * as operations from './steps/operations.js';
import * as ownPackage from './steps/own-package.js';
import * as reboots from './steps/reboots.js';
import * as secrets from './steps/secrets.js';
import * as sessions from './steps/sessions.js';
import * as twoJobs from './steps/two-jobs.js';

const journey = new Journey('updates');

journey.step('an application host may look, but not change anything', operations.askFromApplicationHost);
journey.step('a rule is checked against the real proxies and clients', operations.checkRules);
journey.step('a rolling restart for a lower max_connections leaves nothing pending', operations.restartAll);
journey.step('a minor upgrade restarts only the updated member', operations.upgradeMinorVersion);
journey.step('a rebuild and maintenance disturb no client', operations.rebuildAndMaintain);

journey.step('sessions: they keep their state in two switchovers', sessions.switchOverTwice);
journey.step(
  'sessions: LISTEN, an advisory lock or a temporary table closes one, with that reason',
  sessions.closeWithReason,
);
journey.step('sessions: a restart of the proxy closes none', sessions.restartProxy);
journey.step('sessions: they survive a restart of the primary in place', sessions.restartInPlace);
journey.step(
  'sessions: without the relay, they lead directly to the primary, and status says so',
  sessions.maskRelay,
);

journey.step('a shutdown of a standby or of the primary is clean, and causes no failover', reboots.oneByOne);
journey.step('systemd refuses a reboot that would empty an unlogged table', reboots.withUnloggedRows);
journey.step('hosts that are told to reboot at the same time take turns', reboots.allAtOnce);

journey.step('clients notice neither pgcm renew --force nor new passwords for pgcm itself', secrets.renewOwn);
journey.step('the role app gets a new password', secrets.changeAppPassword);
journey.step('deleting the files of the tokens ends them', secrets.endTokens);

for (const pair of seededShare(twoJobs.pairs, 3))
  journey.step(`two jobs at once lose nothing, end, and tell the truth: ${pair.join(' and ')}`, (hosts) =>
    twoJobs.beginTogether(hosts, pair),
  );

journey.step('no restart or upgrade of pgcm stops PostgreSQL, or disturbs a client', ownPackage.upgrade);
journey.step('sessions: an update of the package closes none', sessions.updatePackage);
journey.step('pgcm starts at boot while etcd has no quorum', reboots.withoutQuorum);

journey.closingStep('with a witness, two database hosts survive the loss of one', operations.useWitness);
journey.closingStep('removing the package does not stop PostgreSQL', ownPackage.remove);
