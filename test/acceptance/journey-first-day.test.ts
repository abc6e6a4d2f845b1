// An administrator creates a cluster, follows the manual, and tries the endpoints.
import { Journey } from './journey.js';
import * as endpoints from './steps/endpoints.js';
import * as firstPage from './steps/first-page.js';
import * as howTo from './steps/how-to.js';
import * as idleClients from './steps/idle-clients.js';
import * as services from './steps/services.js';

export const needsMachineAlone = '10,000 clients run beside a whole cluster';

const journey = new Journey('first-day', firstPage.install);

journey.step('update-setup finds nothing to change on a new host', endpoints.updateSetup);

journey.step(
  'first page: create a database with its roles, admit one network, and connect',
  firstPage.createDatabase,
);
journey.step('first page: move the primary away and back', firstPage.movePrimary);
journey.step(
  'first page: verify a backup, restore it, and start that server again',
  firstPage.backUpAndRestore,
);
journey.step('first page: open the metrics of every daemon to Prometheus', firstPage.openMetrics);

// The next step logs each statement. `pgcm logs` would then leave some out, and exit with 1.
journey.step('how-to: look at the cluster, move the primary, and clean up', howTo.lookAndMove);
journey.step('add twelve services, rotate a password under load, and switch over', services.addAndRotate);
journey.step('a partitioned table comes back under load, and no service has an error', services.getTableBack);

journey.step('all three endpoints answer on every host, with TLS', endpoints.connect);
journey.step(
  'the CA does not vouch for an application host, but clients can pin it',
  endpoints.pinCertificate,
);
journey.step('show-uri lists the endpoints on stderr, and prints one URI on stdout', endpoints.showUri);
journey.step('a slow reader is not disconnected', endpoints.readSlowly);
journey.step('each PgBouncer loads a renewed certificate, and its log is rotated', endpoints.renewAndRotate);
journey.step(
  'each PgBouncer outlives pgcm, restarts after a crash, and is upgraded on request',
  endpoints.restart,
);

journey.step('5,000 idle clients on one host survive a switchover', idleClients.movePrimary);
journey.step(
  '5,000 idle clients are held in a failover, and the lost host serves again',
  idleClients.losePrimary,
);
journey.step('a client beyond the limit gets a clear refusal, and harms nothing', idleClients.exceedLimit);
journey.step('all three endpoints answer after a reboot of the application host', endpoints.reboot);

journey.step('how-to: stop PostgreSQL on the host of the primary, and start it again', howTo.stopPostgres);
journey.step('how-to: change an option that config.toml suggests', howTo.changeOption);
journey.step('how-to: compact etcd', howTo.compactEtcd);
journey.step('how-to: replace the entitlement record', howTo.replaceRecord);
journey.step('how-to: lower max_connections', howTo.lowerLimit);

journey.closingStep('a script adds a host without reading text', firstPage.addHostByScript);
journey.closingStep('pgcm leave stops the endpoints for good', endpoints.leave);
journey.closingStep(
  'the endpoints outlive the package, and a purge leaves nothing of their units',
  endpoints.purge,
);
