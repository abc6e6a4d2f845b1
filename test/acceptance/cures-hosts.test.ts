// Each step causes a fault whose advice needs systemd or root, and runs the commands that its finding prints.
import { cures } from '../support/advice.js';
import { Journey } from './journey.js';
import * as certificates from './steps/certificate-faults.js';
import * as faults from './steps/host-faults.js';

const journey = new Journey('cures');

journey.step('advice for each alert leads to an installed page', faults.explainedPages);
journey.step('advice for supervise that is stopped', cures('member-unreported', faults.superviseStopped));
journey.step(
  'advice for supervise that is stopped before a move',
  cures('only-supervise-down', faults.superviseStoppedBeforeMove),
);
journey.step(
  'advice for both daemons that are stopped',
  cures('supervise-and-proxy-down', faults.daemonsStoppedBeforeMove),
);
journey.step(
  'advice for a proxy that another program replaces',
  cures('node-proxy-vanished', faults.proxyStopped),
);
journey.step('advice for a PgBouncer that is stopped', cures('proxy-bouncer-gone', faults.bouncerStopped));
journey.step('advice for a relay that is stopped', cures('relay-fails', faults.relayStopped));
journey.step(
  'advice for the PgBouncers afterwards',
  cures('bouncer-awaits-restart', faults.afterRelayStopped),
);
journey.step(
  'advice for a switchover on an application host',
  cures('run-on-application-host', faults.moveFromAppHost),
);
journey.step('advice for an option that differs', cures('option-differs', faults.optionDiffers));
journey.step(
  'advice for an address that the host lacks',
  cures('listens-on-absent-address', faults.addressAbsent),
);
journey.step('advice for a public address', cures('listens-publicly', faults.addressPublic));
journey.step('advice for hosts without health checks', cures('health-checks-missing', faults.oneHostListens));
journey.step(
  'advice for a template with a section of its own',
  cures('template-section-differs', faults.templateSectionDiffers),
);
journey.step(
  'advice for a template with a size of its own',
  cures('template-setting-differs', faults.templateSizeDiffers),
);
journey.step('advice for a template without a certificate', cures('pools-hindered', faults.templateLacksTls));
journey.step('advice for a PgBouncer that was updated', cures('old-services', faults.bouncerUpdated));
journey.step('advice for a PostgreSQL that was updated', cures('old-postgres-runs', faults.postgresUpdated));
journey.step(
  'advice for a PostgreSQL that was started by hand',
  cures('program-exposed', faults.startedByHand),
);
journey.step(
  'advice for an update under such a PostgreSQL',
  cures('program-replaced', faults.updatedUnderServer),
);
journey.step('advice for a certificate that ends soon', cures('certificate-expires', certificates.endsSoon));
journey.step('advice for a certificate that has ended', cures('certificate-expired', certificates.hasEnded));
journey.step(
  'advice for a host without the site certificate',
  cures('site-certificate-missing', certificates.lacksSiteFiles),
);
journey.step(
  'advice for a site certificate without its key',
  cures('site-certificate-unusable', certificates.siteKeyBroken),
);
journey.step(
  'advice for a replacement of the CA',
  cures('ca-being-replaced', certificates.replacementUnwatched),
);
journey.step('advice for etcd without a majority', cures('etcd-majority-lost', faults.etcdStopped));
journey.step('advice for a member of etcd without its data', cures('voter-silent', faults.etcdDataLost));
journey.step('advice for etcd that is out of space', cures('etcd-alarm-raised', faults.etcdFull));
journey.step(
  'advice for a primary whose supervise is stopped',
  cures('manager-sees-no-primary', faults.primaryUnseen),
);
journey.step(
  'advice for entitled members whose supervise is stopped',
  cures('entitled-members-down', faults.entitledUnseen),
);
journey.step(
  'advice for hosts that return after a recovery',
  cures('lost-host-returned', faults.lostHostsReturn),
);

journey.closingStep('advice for a database host that is lost', cures('spare-host-down', faults.hostLost));
journey.closingStep('advice for etcd with two members', cures('too-few-voters', faults.twoVoters));
journey.closingStep(
  'advice for an application host that is gone',
  cures('app-host-shut-down', faults.appHostGone),
);
