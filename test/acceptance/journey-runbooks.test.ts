// Each step causes a fault, and follows its runbook. The wraparound is in test/contract/native-advice.test.ts.
import { Journey } from './journey.js';
import * as runbooks from './steps/runbooks.js';

const journey = new Journey('runbooks');

journey.step('runbook: a standby is stopped, does not start, or has lost its data', runbooks.standbyDown);
journey.step('runbook: commits wait for a standby', runbooks.commitsWait);
journey.step('runbook: commits wait while pgcm on the primary is down', runbooks.commitsWaitForPgcm);
journey.step('runbook: clients wait for a lock', runbooks.lock);
journey.step('runbook: a program takes all connections', runbooks.noConnection);
journey.step('runbook: etcd has no majority', runbooks.etcdDown);
journey.step('runbook: after the host of the primary has died', runbooks.afterFailover);
journey.step('runbook: no primary, because two hosts are down', runbooks.twoHostsDown);
journey.step('runbook: no primary, because maintenance is on', runbooks.forgottenMaintenance);
journey.step('runbook: the backup repository is not writable', runbooks.archiveFails);

journey.closingStep('runbook: a slot, logs or tables fill the disk', runbooks.fullDisk);
